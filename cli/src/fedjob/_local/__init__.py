"""The folders, processes and resources of this machine.

A *program* is a client, an aggregator, an evaluator or a model server in a child process. Start with `folder`. Within
`fedjob`, this folder imports only `_errors` and `_observer`.
"""
