"""The decision: pure functions without I/O, clock, randomness or logging, as the import contracts check."""
