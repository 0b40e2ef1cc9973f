"""The Python API: the objects that `fedjob` exports. Their docstrings become the manual's reference.

A `Job` is a manifest before it runs, and a `Run` is a job that has started, on this machine or on a cluster. These
classes convert arguments and results; the work is done in the folders below, any of which they may import. They never
import `fedjob._cli`, and never print. Start with `job`.
"""
