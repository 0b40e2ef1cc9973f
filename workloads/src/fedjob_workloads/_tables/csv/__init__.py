"""The data set ``csv``."""
