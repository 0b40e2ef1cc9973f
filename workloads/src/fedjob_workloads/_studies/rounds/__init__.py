"""The course of a study over its rounds: the census, the tasks that follow it, and the state that they share.

The *census* is round 1, which counts rows and levels. A *task* is one computation, such as a fit, that takes a step in
each later round, and keeps a *memory* of arrays. The *view* is a reading of all memories that the aggregator and every
site derive alike. These modules import only the protocol and ``design``. Start with `task`.
"""
