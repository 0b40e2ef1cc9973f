"""The figures that a study gets from a site, and the consents that it needs for them.

The coordinator's forecast loads this folder too, so it imports only the protocol, and no NumPy. Start with `sent`.
"""
