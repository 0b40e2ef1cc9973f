"""Draft a job from tables on this machine."""
