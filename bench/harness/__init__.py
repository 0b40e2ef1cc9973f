"""Child processes, the machine's description and the output that benchmarks share."""
