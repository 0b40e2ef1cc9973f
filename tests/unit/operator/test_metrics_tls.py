"""The operator's metrics in a pod."""

import socket
import ssl

import pytest
import urllib3

from fedjob_operator._service import _metrics_tls
from fedjob_protocol._http.metrics import program_registry, serve_metrics


@pytest.mark.filterwarnings("ignore::urllib3.exceptions.InsecureRequestWarning")
def test_they_are_served_only_with_tls_and_a_silent_peer_holds_up_nobody(monkeypatch):
    assert _metrics_tls() is None
    monkeypatch.setenv("FEDJOB_POD_IPS", "10.0.0.1")
    with serve_metrics(program_registry("fedjob_operator"), "127.0.0.1", 0, _metrics_tls()) as server:
        address = server.server_address
        try:
            with (
                socket.create_connection(address),
                urllib3.HTTPSConnectionPool(*address, cert_reqs=ssl.CERT_NONE) as pool,
            ):
                assert b"fedjob_operator_build_info" in pool.request("GET", "/metrics").data
            with (
                urllib3.HTTPConnectionPool(*address, retries=False) as pool,
                pytest.raises(urllib3.exceptions.ProtocolError),
            ):
                pool.request("GET", "/metrics")
        finally:
            server.shutdown()
