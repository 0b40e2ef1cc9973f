"""Manifests. These modules return and raise; they do not print."""
