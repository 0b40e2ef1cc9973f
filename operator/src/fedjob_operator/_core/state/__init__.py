"""The data that all parts of the decision share: its inputs, its actions, and the conditions of the status.

A slot is the role and index of a pod, such as client 3. A member is a client that a site starts itself, and a host is a
pod with several clients. An incarnation is one run of a program. This folder imports only `_api` and the protocol.
Start with `context`.
"""
