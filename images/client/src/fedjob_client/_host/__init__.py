"""A host: one process that trains many clients, one after the other.

A job gets hosts with ``clientsPerPod``. Each client behaves as if it had a process of its own, so the model does not
depend on how clients are packed. This folder may import `_tasks`, `_lifecycle` and the layers below them. Start with
`clients`.
"""
