"""The course of a study over its rounds: the census, the tasks that follow it, and the state that they share.

Start with `task`.
"""
