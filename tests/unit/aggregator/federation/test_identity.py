"""Certificates, the authority, and changes of address."""

import asyncio
import ssl
from datetime import timedelta

import aiohttp
import pytest

from fedjob_aggregator._federation.certificates import MAX_CROSS_CERTIFICATES
from fedjob_protocol._privacy.tls import trusting
from tests.support.certificates import make_certificate
from tests.unit.aggregator.federation.harness import Hub, analysis, call


async def greet(hub, authority):
    """Connect with OpenSSL's strict verification."""
    return await call("GET", f"{hub.settings.url}/health", ssl=trusting(authority))


@pytest.mark.costly
@pytest.mark.parametrize("host", ["localhost", "127.0.0.1"])
async def test_every_earlier_authority_verifies_the_hub(tmp_path, host):
    async with Hub(tmp_path, f"https://{host}") as hub:
        (north,), unused = await hub.sites("north"), await hub.invite("south")
        await hub.announce(analysis("north"))
        running, old, authorities = await north.decide(), hub.server.state.keyring, []
        for _ in range(3):
            await hub.call("POST", "/v1/authority")
            authorities.append((await hub.view()).authority)
        assert all([await greet(hub, authority) for authority in authorities])
        await hub.restart()
        assert ((await north.poll()).hub, await north.job()) == (4, running)
        await unused.enrol()
        assert (unused.known.authority, len({*authorities})) == (authorities[-1], 3)
        stored = (tmp_path / "hub.json").read_text()
        assert old.secret not in stored
        assert old.authority.key.splitlines()[1] not in stored


@pytest.mark.slow
async def test_the_longest_chain_is_accepted(tmp_path):
    async with Hub(tmp_path, "https://127.0.0.1") as hub:
        north = await hub.invite("north")
        for _ in range(MAX_CROSS_CERTIFICATES):
            await hub.call("POST", "/v1/authority")
        assert (await north.enrol()).known.number == MAX_CROSS_CERTIFICATES + 1


async def test_its_certificate_is_renewed_while_it_serves(tmp_path):
    hub = Hub(tmp_path, "https://127.0.0.1", behind_proxy=True)
    hub.began -= timedelta(days=100)
    async with hub:
        authority = (await hub.view()).authority
        assert (await hub.invite("north")).known.authority is None
        with pytest.raises(aiohttp.ClientError, match="certificate has expired"):
            await greet(hub, authority)
        hub.advance(days=30)
        assert await greet(hub, authority)


async def test_a_given_certificate_is_reloaded_once_its_key_fits(tmp_path):
    for name in ("old", "new"):
        make_certificate(tmp_path, name)
    old, new = ((tmp_path / f"{name}.crt").read_text() for name in ("old", "new"))
    files = {"tls_cert": tmp_path / "old.crt", "tls_key": tmp_path / "old.key"}
    async with Hub(tmp_path / "heart", "https://127.0.0.1", **files) as hub:
        assert (await hub.invite("north")).known.authority is None
        for suffix, served in (("crt", old), ("key", new)):
            (tmp_path / f"new.{suffix}").replace(tmp_path / f"old.{suffix}")
            hub.advance(seconds=1)
            assert (
                await asyncio.to_thread(ssl.get_server_certificate, ("127.0.0.1", hub.settings.public_port)) == served
            )


async def test_another_address_or_kind_of_tls_is_a_signed_identity(tmp_path, caplog):
    async with Hub(tmp_path, "https://127.0.0.1") as hub:
        (north,) = await hub.sites("north")
        await hub.restart(url=hub.settings.url.replace("127.0.0.1", "localhost") + "/")
        await north.login()
        assert (north.known.number, north.known.url + "/") == (2, hub.settings.url)
        assert "Sites follow by themselves while the old address leads here" in caplog.text
        await hub.restart(behind_proxy=True)
        assert north.known.followed([(await hub.invite("north")).known]).authority is None
        assert "with another authority. Sites cannot verify that: each site needs a new invitation" in caplog.text
