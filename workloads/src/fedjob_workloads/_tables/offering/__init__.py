"""Profile a site's files for its offer to a federation."""
