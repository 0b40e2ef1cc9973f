"""Read, change, check and write manifests."""
