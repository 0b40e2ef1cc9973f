"""A folder that `activation` puts on ``PYTHONPATH``. Start with `sitecustomize`, which has to stay its only module."""
