"""Join a federation, replace the site's key there, and leave it. Start with `join`."""
