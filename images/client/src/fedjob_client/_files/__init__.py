"""Keep the files of a user's code apart where clients share a machine or a process.

`folders` lets each process work in its own copy of the job's folder. This folder may import `_policy` and all below it.
"""
