"""A federation as its coordinator reaches it: in a folder of this machine, or on a cluster."""
