"""The service behind the routes."""

from fedjob_aggregator._service.leadership import Service

__all__ = ["Service"]
