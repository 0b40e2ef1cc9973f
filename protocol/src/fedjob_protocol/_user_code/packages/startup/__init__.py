"""A folder that `activation` puts on ``PYTHONPATH``, so it has only the module that Python runs at its start."""
