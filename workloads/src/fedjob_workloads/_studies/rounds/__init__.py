"""The course of a study over its rounds: the census, the tasks that follow it, and the state that they share.

These modules import only the protocol and ``design``. Start with `task`.
"""
