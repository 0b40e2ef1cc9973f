"""A host: one process that trains many clients, one after the other."""
