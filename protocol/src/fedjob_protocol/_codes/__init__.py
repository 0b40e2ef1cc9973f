"""The closed vocabularies on which all programs agree.

An *error code* says why a request was refused, and a *reason* why a job or a client is in its state. Start with
`errors`; then come `reasons` and `routes`. This folder imports only `wire`.
"""
