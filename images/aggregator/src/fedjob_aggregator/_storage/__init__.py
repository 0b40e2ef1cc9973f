"""Storage: checkpoints, logs, and the operations on files that they depend on.

A *checkpoint* is the model of a committed round, and the *round log* has one record for each such round. The folder's
*manifest* decides which files count after a crash. Start with `checkpoints`. This folder may import only `_metrics` and
the protocol.
"""
