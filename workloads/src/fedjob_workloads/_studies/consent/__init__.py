"""The figures that a study gets from a site, and the consents that it needs for them.

The coordinator's forecast loads this folder too, so it imports neither a program nor NumPy. Start with `sent`.
"""
