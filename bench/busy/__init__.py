"""The share of the time in which clients train, in situations that make them wait."""
