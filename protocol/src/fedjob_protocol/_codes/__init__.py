"""The closed vocabularies on which all programs agree.

Start with `errors`; then come `reasons` and `routes`. This folder imports only `wire`.
"""
