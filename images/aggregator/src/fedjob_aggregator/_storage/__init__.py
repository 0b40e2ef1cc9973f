"""Storage: checkpoints, logs, and the operations on files that they depend on."""
