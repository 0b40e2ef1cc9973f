"""Tests with the optional libraries PyTorch and Flower, run in a separate environment."""
