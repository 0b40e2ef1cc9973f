"""Local training: from a model and a trainer to an encoded update. No network."""
