"""The hub of a federation: it has the only public address, knows the sites, and forwards to the jobs."""
