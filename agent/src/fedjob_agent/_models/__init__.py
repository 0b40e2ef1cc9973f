"""Use the model of a job that has ended: ``fedjob-client predict``, ``export`` and ``compare``."""
