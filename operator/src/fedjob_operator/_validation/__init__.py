"""The rules by which a spec is refused before round 1, for the operator and the command line.

Each rule yields problems: the path of a field, and a message with the remedy. `contradictions` and `changes` have twins
in the CRD, written in CEL. The other modules each cover one subject, and a workload's own rules are in its
``rules.py``. This folder is pure, and imports only `_api` and the protocol. Start with `rules`.
"""
