"""Programs that look at a site's table once, and then exit."""
