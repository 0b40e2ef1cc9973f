"""The columns and the listed analyses of a project, as hub, sites and command line all judge them.

They reach this folder through the part ``analyses``. It does no I/O, and imports no program. Start with `covering`.
"""
