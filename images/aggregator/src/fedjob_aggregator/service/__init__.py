"""The service behind the routes."""

from fedjob_aggregator.service.leadership import Service

__all__ = ["Service"]
