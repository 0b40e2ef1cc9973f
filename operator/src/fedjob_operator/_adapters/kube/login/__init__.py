"""The login to an API server by kubectl's rules, for the operator and the command line.

The package `kubernetes` has other rules for merging, trust, proxies and plugins, and would reach other clusters.
"""
