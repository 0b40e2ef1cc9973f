"""Draft a job from a federation's catalogue, without reading a file. Start with `draft`.

A *comparison* has the drafted job so far beside its sites' offers. This folder imports the one above it.
"""
