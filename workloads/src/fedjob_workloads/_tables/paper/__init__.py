"""The parts of a report that describe tables."""
