"""The resources FederatedJob and Federation as typed, frozen data, and the values that follow from a spec.

The spec is what a user asks for, and the status is what the operator has observed and decided. The CRDs and their
reference pages are generated from these classes. This folder is pure, and imports only the protocol. Start with
`v1alpha1`.
"""
