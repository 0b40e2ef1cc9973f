"""The speed and accuracy of training."""
