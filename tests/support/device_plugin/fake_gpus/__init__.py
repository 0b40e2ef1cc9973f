"""A kubelet device plugin for fake GPUs: `python -m fake_gpus`."""
