"""The bodies of requests and answers between programs, with one module for each API.

Start with `client_api`. A change of a message raises `PROTOCOL_VERSION`. This folder does no I/O, and may
import `config`, `aggregator_api` and the folders below them.
"""
