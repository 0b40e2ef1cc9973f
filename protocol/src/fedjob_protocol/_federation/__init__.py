"""The messages of a federation: between its hub and the agents of its sites, and between the hub and its coordinator.

The hub is trusted like an aggregator: it sees what passes, and can block it. It is not trusted for keys, approval or
policy, so a site checks all three itself. The sites' people compare the *code*, a short digest of the list of their
public keys. In messages, ``analysis`` and ``keys`` are the digests of a job's analysis and of that list, and a *tag*
changes whenever the content does.

This folder may import the protocol's folders from `_policy` downwards. Start with `site_api`.
"""
