"""Members: clients that were started elsewhere and registered."""
