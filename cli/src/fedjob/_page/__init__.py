"""The page of a job: served on loopback by ``fedjob run`` and ``fedjob open``."""
