"""Released names of the client, on top of today's code. Only `fedjob_protocol._compat.old_names` imports this."""
