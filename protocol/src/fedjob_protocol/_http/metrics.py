"""Prometheus metrics: those that several programs have, and their server."""

import io
import socket
import ssl
from collections.abc import Iterator, Mapping
from socketserver import TCPServer
from typing import Any, Final
from wsgiref.simple_server import WSGIRequestHandler, WSGIServer

from prometheus_client import CollectorRegistry, Gauge, make_wsgi_app
from prometheus_client.core import GaugeMetricFamily
from prometheus_client.process_collector import ProcessCollector
from prometheus_client.registry import Collector
from typing_extensions import override

from fedjob_protocol._codes.routes import __version__
from fedjob_protocol._http.threaded_server import Handler, ThreadedServer

MAX_SHOWN: Final = 10
"""Maximum number of metrics of a model that Prometheus sees."""


def program_registry(prefix: str) -> CollectorRegistry:
    """Return a registry with the program's version and, on Linux, the usual ``process_…`` metrics."""
    registry = CollectorRegistry(auto_describe=True)
    ProcessCollector(registry=registry)
    build = Gauge(f"{prefix}_build_info", "Always 1; the program's version is a label.", ["version"], registry=registry)
    build.labels(version=__version__).set(1)
    return registry


class ModelMetrics(Collector):
    """A gauge with the metrics of the newest model, by name.

    Args:
        name: Name of the gauge.
        documentation: Its meaning.
        registry: Where it is shown.
    """

    def __init__(self, name: str, documentation: str, registry: CollectorRegistry) -> None:
        self._name = name
        self._documentation = documentation
        self.values: Mapping[str, float] = {}
        """Replaced as a whole; the first `MAX_SHOWN` names are shown."""
        registry.register(self)

    @override
    def collect(self) -> Iterator[GaugeMetricFamily]:
        family = GaugeMetricFamily(self._name, self._documentation, labels=["metric"])
        for name, value in sorted(self.values.items())[:MAX_SHOWN]:
            family.add_metric([name], value)
        yield family


class _Scrape(Handler, WSGIRequestHandler):
    # Discards wsgiref's error output: an invalid header would put a traceback into the log.
    get_stderr = io.StringIO


class _MetricsServer(ThreadedServer, WSGIServer):
    port_option = "--metrics-port"
    tls: ssl.SSLContext | None = None

    @override
    def get_request(self) -> tuple[socket.socket, Any]:
        connection, address = super().get_request()
        if self.tls is not None:  # the first read shakes hands, in the connection's thread and under its time limit
            connection = self.tls.wrap_socket(connection, server_side=True, do_handshake_on_connect=False)
        return connection, address

    @override
    def server_bind(self) -> None:
        super().server_bind()
        self.setup_environ()


def serve_metrics(registry: CollectorRegistry, host: str, port: int, tls: ssl.SSLContext | None = None) -> TCPServer:
    """Answer scrapes from daemon threads; raise `CannotListenError` if the port cannot be used."""
    server = _MetricsServer((host, port), _Scrape)
    server.tls = tls
    server.set_app(make_wsgi_app(registry))
    server.start()
    return server
