"""Storage: checkpoints, logs, and the operations on files that they depend on.

The folder's manifest decides which files count after a crash. Start with `checkpoints`. This folder may import only
`_metrics` and the protocol.
"""
