"""Generators for documentation pages, run by `docs/generate.py`."""
