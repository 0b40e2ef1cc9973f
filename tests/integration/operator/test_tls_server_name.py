"""`tls-server-name` of a kubeconfig, for an API server whose certificate lacks its address."""

import json
import ssl
from pathlib import Path

import aiohttp
import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from fedjob_operator._adapters.kube.client import log_in
from fedjob_protocol._kubernetes.session import open_session
from tests.integration.operator.http_api import kubeconfig
from tests.support.certificates import make_certificate

CERTIFIED = "127.0.0.9"


@pytest.fixture
async def watch(tmp_path):
    """A function that sends a request in the session of watches, with further settings of the cluster."""
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(make_certificate(tmp_path, host=CERTIFIED))

    async def answer(request):
        return web.Response(text=request.headers["Authorization"])

    async def send(settings):
        authority = {"certificate-authority": str(tmp_path / "server.crt")}
        login = await log_in(configured(tmp_path, str(server.make_url("")), authority | settings), None)
        async with open_session(login) as session, session.get(login.server) as response:
            return await response.text()

    server = RawTestServer(answer, host="127.0.0.1")
    await server.start_server(ssl=tls)
    yield send
    await server.close()


def configured(folder, url, settings):
    file = Path(kubeconfig(folder, url))
    document = json.loads(file.read_text(encoding="utf-8"))
    document["clusters"][0]["cluster"] |= settings
    file.write_text(json.dumps(document), encoding="utf-8")
    return str(file)


async def test_the_certificate_is_verified_against_the_given_name(watch):
    assert await watch({"tls-server-name": CERTIFIED}) == "Bearer t0ken"


@pytest.mark.parametrize("settings", [{}, {"tls-server-name": "localhost"}])
async def test_a_certificate_for_another_name_is_refused(watch, settings):
    with pytest.raises(aiohttp.ClientConnectorCertificateError):
        await watch(settings)
