"""Fork our programs from a preloaded process, because imports would otherwise be most of a test's time."""
