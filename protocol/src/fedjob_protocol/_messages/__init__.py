"""The bodies of requests and answers between programs, with one module for each API.

A *host* is a process with several clients, a *party* one that takes part in a secure sum, and a *member* a client that
was started outside the job. Start with `client_api`. A released field is never renamed, and a new one is optional. This
folder does no I/O, and may import `config`, `aggregator_api` and the folders below them.
"""
