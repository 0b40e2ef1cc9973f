"""The hub of a federation."""
