"""The features of large models and of real repositories, through each interface."""
