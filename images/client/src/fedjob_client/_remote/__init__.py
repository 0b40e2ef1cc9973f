"""Run a trainer in another process."""
