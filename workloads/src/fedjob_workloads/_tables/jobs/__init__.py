"""What the operator checks and says about a job on tables, through the parts ``rules`` and ``status``.

This folder does no I/O, and imports no NumPy.
"""
