"""A site's requests to its federation's hub: the connection, the lists of keys, and results. Start with `link`."""
