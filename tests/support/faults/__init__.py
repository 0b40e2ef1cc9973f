"""Fault injection for local processes: programs that start quickly and crash at chosen points."""
