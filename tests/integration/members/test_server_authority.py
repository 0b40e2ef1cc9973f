"""A member accepts the same authorities on every version of Python."""

import ssl
from datetime import UTC, datetime, timedelta
from ipaddress import ip_address

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from cryptography.hazmat.primitives.serialization import Encoding, NoEncryption, PrivateFormat

from fedjob_client._tasks.transfer.aggregator import Transfer, TransferError, open_session
from tests.support.waiting import WAIT_SECONDS


def issued(name, issuer=None, *, host=None, days=1):
    """Return a certificate without key usage or key identifiers, and its key. Without a host, it is an authority."""
    key, subject, now = (
        ec.generate_private_key(ec.SECP256R1()),
        x509.Name.from_rfc4514_string(f"CN={name}"),
        datetime.now(UTC),
    )
    draft = x509.CertificateBuilder().subject_name(subject).issuer_name(issuer[0].subject if issuer else subject)
    draft = draft.public_key(key.public_key()).serial_number(x509.random_serial_number())
    draft = draft.not_valid_before(now - timedelta(days=9)).not_valid_after(now + timedelta(days=days))
    draft = draft.add_extension(x509.BasicConstraints(ca=host is None, path_length=None), critical=True)
    if host:
        draft = draft.add_extension(x509.SubjectAlternativeName([x509.IPAddress(ip_address(host))]), critical=False)
    return draft.sign(issuer[1] if issuer else key, hashes.SHA256()), key


async def answer_of(folder, anchor, *, is_named=True, **leaf):
    root = issued("root")
    authorities = {"root": root, "intermediate": issued("intermediate", root), "sibling": issued("sibling", root)}
    certificate, key = issued("server", authorities["intermediate"], **{"host": "127.0.0.1"} | leaf)
    chain = b"".join(each.public_bytes(Encoding.PEM) for each in (certificate, authorities["intermediate"][0]))
    (folder / "server.pem").write_bytes(key.private_bytes(Encoding.PEM, PrivateFormat.PKCS8, NoEncryption()) + chain)
    (folder / "ca.pem").write_bytes(authorities[anchor][0].public_bytes(Encoding.PEM))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / "server.pem")

    async def greet(_request):
        return web.Response(body=b"hello")

    server = RawTestServer(greet)
    await server.start_server(ssl=context)
    async with server, open_session(None, str(folder / "ca.pem") if is_named else None, has_https=True) as session:
        url = f"https://127.0.0.1:{server.port}/"
        return await Transfer(session, job_uid="job").send_json("PUT", url, "{}", seconds=WAIT_SECONDS, most=10)


@pytest.mark.parametrize("anchor", ["root", "intermediate"])
async def test_an_authority_of_the_chain_is_enough_as_a_file_or_in_the_system(tmp_path, monkeypatch, anchor):
    assert await answer_of(tmp_path, anchor) == b"hello"
    monkeypatch.setenv("SSL_CERT_FILE", str(tmp_path / "ca.pem"))
    assert await answer_of(tmp_path, anchor, is_named=False) == b"hello"


@pytest.mark.parametrize(
    ("anchor", "leaf", "words"),
    [("sibling", {}, "issuer"), ("intermediate", {"days": -1}, "expired"), ("root", {"host": "127.0.0.2"}, "mismatch")],
)
async def test_a_wrong_certificate_is_refused(tmp_path, anchor, leaf, words):
    with pytest.raises(TransferError, match=words):
        await answer_of(tmp_path, anchor, **leaf)
