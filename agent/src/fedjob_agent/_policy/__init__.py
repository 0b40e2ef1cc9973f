"""Read a site's policy from its file, and hold jobs to it."""
