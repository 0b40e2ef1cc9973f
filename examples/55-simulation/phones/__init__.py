"""A trainer for many simulated clients: see `client`."""
