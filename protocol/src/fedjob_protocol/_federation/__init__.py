"""The messages of a federation: between its hub and the agents of its sites, and between the hub and its coordinator.

The *hub* is the server that knows the sites, an *agent* is a site's program that polls it, and the *coordinator*
submits jobs. The *catalogue* has each site's offer. The hub is trusted like an aggregator: it sees what passes, and can
block it. It is not trusted for keys, approval or policy, so a site checks all three itself. This folder may import the
protocol's folders from `_policy` downwards. Start with `site_api`.
"""
