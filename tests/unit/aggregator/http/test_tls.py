"""The server certificate is reloaded when its files change, unless they are invalid."""

import asyncio
import shutil
import socket
import ssl
from contextlib import suppress

from fedjob_aggregator._http import server
from fedjob_aggregator._http.certificate import ServedCertificate
from tests.support.certificates import make_certificate
from tests.support.waiting import WAIT_SECONDS, async_wait_until


async def test_a_new_certificate_is_used_without_a_restart_and_a_wrong_one_is_not(tmp_path, monkeypatch, caplog):
    monkeypatch.setattr(server, "RENEW_SECONDS", 0.01)
    first, second = (make_certificate(tmp_path, name) for name in ("first", "second"))
    third = make_certificate(tmp_path, "third", is_rsa=True)  # a context can hold one certificate of each type
    certificate, key = tmp_path / "tls.crt", tmp_path / "tls.key"
    shutil.copy(first, certificate)
    shutil.copy(first, key)
    with socket.create_server(("127.0.0.1", 0)) as listening:
        served = ServedCertificate((certificate, key))

        async def shown() -> str:
            return await asyncio.to_thread(ssl.get_server_certificate, listening.getsockname(), timeout=WAIT_SECONDS)

        async def wait_for(name: str) -> None:
            await async_wait_until(lambda: name in caplog.text, f"{name!r} in the log")
            caplog.clear()

        caplog.set_level("INFO")
        async with await asyncio.start_server(lambda _, writer: writer.close(), sock=listening, ssl=served.context):
            renewing = asyncio.create_task(server.keep_renewed(served))
            assert await shown() in first.read_text()
            shutil.copy(second, key)
            await wait_for("KEY_VALUES_MISMATCH")
            assert await shown() in first.read_text()
            shutil.copy(second, certificate)
            await wait_for("was read again")
            assert await shown() in second.read_text()
            certificate.unlink()
            await wait_for("No such file")
            assert await shown() in second.read_text()
            certificate.write_bytes(third.with_suffix(".crt").read_bytes())
            await wait_for("[SSL")
            assert await shown() in second.read_text()
            shutil.copy(third, key)
            await wait_for("was read again")
            assert await shown() in third.read_text()
            renewing.cancel()
            with suppress(asyncio.CancelledError):
                await renewing
