"""The advice on a certificate that the agent refuses fits the cause."""

import asyncio
import ssl
from datetime import timedelta
from ipaddress import ip_address

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from fedjob_agent._hub.transport import HubError, Route, open_session, request
from fedjob_protocol._runtime.process import utc_now


def certificate_and_key(first_day, address):
    key = Ed25519PrivateKey.generate()
    name = x509.Name.from_rfc4514_string("CN=hub")
    start = utc_now() + timedelta(days=first_day)
    builder = x509.CertificateBuilder(name, name, key.public_key(), 1, start, start + timedelta(days=2))
    builder = builder.add_extension(x509.SubjectAlternativeName([x509.IPAddress(ip_address(address))]), critical=False)
    secret = key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption())
    return builder.sign(key, None).public_bytes(Encoding.PEM).decode(), secret.decode()


@pytest.mark.parametrize(
    ("first_day", "address", "is_trusted", "advice"),
    [
        (3, "127.0.0.1", True, "clock says .* the server's clock"),
        (-9, "127.0.0.1", True, "clock says .* renew"),
        (-1, "127.0.0.2", True, "names the hub's address"),
        (-1, "127.0.0.1", False, "--server-ca"),
    ],
)
async def test_only_an_unknown_authority_asks_for_its_file(tmp_path, first_day, address, is_trusted, advice):
    certificate, key = certificate_and_key(first_day, address)
    (tmp_path / "hub.pem").write_text(certificate + key)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(tmp_path / "hub.pem")
    server = await asyncio.get_running_loop().create_server(asyncio.Protocol, "127.0.0.1", 0, ssl=context)
    url = f"https://127.0.0.1:{server.sockets[0].getsockname()[1]}"
    route = Route(url=url, authorities=certificate if is_trusted else None, proxy=None)
    async with server, open_session() as session:
        with pytest.raises(HubError, match=advice):
            await request(session, route, "GET", "/")
