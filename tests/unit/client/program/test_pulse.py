"""The pulse's real process, against a server on loopback."""

import asyncio
import ssl
import threading
from contextlib import contextmanager
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

import psutil
import pytest

from fedjob_client._program import pulse as module
from fedjob_client._program import pulse_process
from fedjob_client._program.pulse import Pulse
from fedjob_client.settings import Settings
from fedjob_protocol._http.proxies import proxies_for
from fedjob_protocol._privacy.certificates import Authority
from fedjob_protocol._privacy.credentials import TLS_AUTHORITY_VARIABLE
from fedjob_protocol._privacy.tls import PodTls
from tests.support.certificates import make_certificate
from tests.support.runs import is_gone
from tests.support.silence import is_pulse
from tests.support.tcp_ports import free_port
from tests.support.tunnels import tunnelling_proxy
from tests.support.waiting import wait_until

PATH = "/v1/pulses/3"


class Handler(BaseHTTPRequestHandler):
    def do_PUT(self):
        self.server.heard.append((self.path, self.headers["Fedjob-Boot-Id"], self.headers["Fedjob-Token"]))
        self.send_response(204)
        self.end_headers()


@contextmanager
def listening(context=None, port=0):
    with ThreadingHTTPServer(("127.0.0.1", port), Handler) as server:
        server.heard = []
        if context is not None:
            server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        yield server
        server.shutdown()


@pytest.fixture
async def started(monkeypatch):
    monkeypatch.setattr(module, "PULSE_SECONDS", 1.0)
    pulses = []

    def start(*urls, **settings):
        pulses.append(Pulse(Settings(**settings)))
        pulses[-1].direct(urls, "run", {"Fedjob-Token": "token", "Fedjob-Site": None})
        return pulses[-1]

    yield start
    for pulse in pulses:
        pulse.close()


async def heard(server):
    server.heard.clear()
    return await asyncio.to_thread(wait_until, lambda: server.heard[:1], "a pulse")


@pytest.mark.costly
async def test_it_finds_the_server_that_answers_is_started_again_and_ends(started):
    with listening() as server:
        pulse = started(f"http://127.0.0.1:{free_port()}{PATH}", f"http://127.0.0.1:{server.server_port}{PATH}")
        assert await heard(server) == [(PATH, "run", "token")]
        (first,) = filter(is_pulse, psutil.Process().children())
        first.kill()
        wait_until(lambda: is_gone(first), "its end")
        await heard(server)
        await heard(server)  # the first may have been on its way
        (second,) = filter(is_pulse, psutil.Process().children())
        pulse.close()
    assert not second.is_running()


async def test_a_pod_sends_only_to_the_aggregator_that_its_job_has_certified(started, monkeypatch):
    authority = Authority("key")
    serving = PodTls(authority.certificate(), authority.issue("aggregator", 0, ())).serving()
    with listening(serving) as server:
        address = f"127.0.0.1:{server.server_port}{PATH}"
        urls = f"http://{address}", f"https://aggregator-1@{address}", f"https://aggregator-0@{address}"
        monkeypatch.setenv(TLS_AUTHORITY_VARIABLE, authority.certificate())
        pulse = started(*urls)
        await heard(server)
        assert [pulse_process.send(route, 30) for route in pulse._routes] == [False, True]
        monkeypatch.setenv(TLS_AUTHORITY_VARIABLE, Authority("another key").certificate())
        (stranger,) = started(urls[2])._routes
        assert not pulse_process.send(stranger, 30)


async def test_a_member_sends_through_its_proxy_which_sees_no_token(started, tmp_path):
    certificate, url = make_certificate(tmp_path), f"https://127.0.0.1:{free_port()}"
    serving = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    serving.load_cert_chain(certificate)
    with tunnelling_proxy(b"me:sesame") as proxy, listening(serving, proxy.target) as server:
        proxies = proxies_for([url], {"https_proxy": f"http://me:sesame@127.0.0.1:{proxy.server_port}"})
        pulse = started(url + PATH, server_ca=str(certificate), proxies=proxies)
        assert await heard(server) == [(PATH, "run", "token")]
        pulse.close()
    assert "token" not in "".join(proxy.seen)
