"""Draft and check a job from the tables that a federation's sites offer."""
