"""The messages of a federation: between its hub and the agents of its sites, and between the hub and its coordinator.

The hub is trusted like an aggregator: it sees what passes, and can block it. It is not trusted for keys, approval or
policy, so a site checks all three itself.
"""
