"""The folders, processes and resources of this machine.

A *run* is a job with its folder, and a *program* is a client or an aggregator in a child process. Start with `folder`.
Within `fedjob`, this folder imports only `_errors` and `_observer`.
"""
