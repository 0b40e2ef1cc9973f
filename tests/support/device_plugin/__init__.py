"""A device plugin that advertises fake GPUs: its program, image and manifests."""
