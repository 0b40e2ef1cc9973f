"""A site's say on each job of its federation: what it was asked, what it has approved, and what may run."""
