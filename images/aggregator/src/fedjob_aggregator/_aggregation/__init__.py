"""Aggregation of updates into the next model."""
