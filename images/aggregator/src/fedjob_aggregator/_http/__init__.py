"""The aggregator's HTTP layer: check a credential, parse the request, call the service, and answer.

Start with `v1`, the routes of rounds, and `access`, the permissions. `clients` serves members, and `forwarding` passes
their requests to the leading aggregator. This folder may import `_service` and everything below it.
"""
