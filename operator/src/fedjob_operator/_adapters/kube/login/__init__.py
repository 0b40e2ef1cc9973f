"""The login to an API server by kubectl's rules, for the operator and the command line.

The package `kubernetes` has other rules for merging, trust, proxies and plugins, and would reach other clusters.

Unlike kubectl, this login has no default server, never asks for a password, and ignores the aliases and defaults of a
kuberc. It sends credentials over plain HTTP to loopback if there is no proxy, and uses no proxy with a ServiceAccount,
which the operator prefers to ``~/.kube/config``.

A profile is a kubeconfig's context with its cluster and user, and a ticket has the headers and TLS context of one
request. The operator connects through `sessions`, and commands through `pools`. Of the operator, this folder imports
only from its parent folder and `_api`. Start with `authenticator`.
"""
