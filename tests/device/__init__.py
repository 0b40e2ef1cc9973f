"""Trainers and whole jobs on a PyTorch device other than the CPU. Start with `conftest`."""
