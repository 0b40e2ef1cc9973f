"""Uploads over HTTP: rejections, their codes and effect on the client, and the absence of hangs."""

import asyncio
import json

import numpy as np
import pytest

from fedjob_protocol._numerics.tensors import decode, encode
from tests.support.exact_mean import mean, weighted_sum
from tests.unit.aggregator.harness import MODEL, delta, running

LARGE = {"a": np.zeros(200_000, np.float32), "b": np.zeros((3, 5))}


def large(value=1.0):
    return encode({"a": np.full(200_000, value, np.float32), "b": np.full((3, 5), value, np.float32)})


async def open_round(api, model=MODEL, **changes):
    await api.initialise(model)
    await api.open(1, **changes)


@pytest.mark.parametrize(
    ("changes", "code", "fails"),
    [
        ({"examples": 2**53 + 1}, "bad-examples", True),
        ({"examples": None, "Fedjob-Examples": None}, "bad-examples", True),
        ({"Content-Encoding": "gzip"}, "unsupported-media", True),
        ({"digest": "xxh3-128:" + "0" * 32}, "digest-mismatch", False),
        ({"Fedjob-Term": "x"}, "bad-request", False),
        ({"Fedjob-Attempt": None}, "bad-request", False),
        ({"Fedjob-Training": '{"metrics": {"loss": NaN}}'}, "bad-request", False),
        ({"Fedjob-Training": "[" * 2000}, "bad-request", False),
        ({"Fedjob-Training": '{"trainSeconds": -1}'}, "bad-request", False),
        ({"Fedjob-Training": json.dumps({"machine": "x" * 257})}, "bad-request", False),
        ({"Fedjob-Training": json.dumps({"machine": "x" * 8000})}, "bad-request", False),
    ],
)
async def test_an_upload_with_invalid_headers_is_rejected_with_its_code(api, changes, code, fails):
    participants = [{"client": 0, "name": "a"}, {"client": 1, "name": "b"}]
    await open_round(api, participants=participants, clientsPerRound=2)
    status, problem, headers = await api.upload(1, 0, **changes)
    assert (problem["code"], status) == (code, problem["status"])
    assert headers["Fedjob-Protocol"] == "3"
    view = await api.get("/v1/rounds/1")
    assert [item["client"] for item in view["failed"]] == [0] * fails
    if code != "bad-request":
        assert [item["code"] for item in view["refused"]] == [code]
    # After any rejection, the next client of the round is still served.
    assert (await api.upload(1, 1))[0] == 200


async def test_large_updates_are_folded_in_memory_and_on_disk_to_the_same_model(tmp_path):
    digests = []
    for staging_bytes in (None, 0):
        async with running(tmp_path / str(staging_bytes), staging_bytes=staging_bytes) as api:
            await open_round(api, LARGE)
            answers = await asyncio.gather(*[api.upload(1, c, large(c + 1.5), examples=c + 1) for c in range(3)])
            assert [status for status, *_ in answers] == [200] * 3
            digests.append((await api.wait(1))["record"]["digest"])
            arrays, _ = decode(await api.get("/v1/models/latest"))
            assert set(arrays["a"].tolist()) == {np.float32((1.5 + 2 * 2.5 + 3 * 3.5) / 6)}
    assert digests[0] == digests[1]


@pytest.mark.parametrize("staging_bytes", [None, 0])
async def test_a_connection_is_reused_after_a_large_upload_and_after_a_refused_one(tmp_path, staging_bytes):
    async with running(tmp_path, staging_bytes=staging_bytes) as api:
        await open_round(api, LARGE)
        reader, writer = await connect(api)
        for client, body, expected in ((0, large(np.nan), b"422"), (1, large(), b"200"), (2, large(3.0), b"200")):
            writer.write(head(api, client, body) + body)
            assert (await answer(reader)).startswith(b"HTTP/1.1 " + expected)
        writer.close()


async def connect(api):
    host, port = api.url.removeprefix("http://").split(":")
    return await asyncio.open_connection(host, int(port))


def head(api, client, body, *, length=..., extra=()):
    fields = api.headers(body) | dict(extra)
    if length is ...:
        length = len(body)
    if length is not None:
        fields["Content-Length"] = str(length)
    lines = [f"PUT /v1/rounds/1/updates/{client} HTTP/1.1", "Host: x", *[f"{name}: {v}" for name, v in fields.items()]]
    return ("\r\n".join(lines) + "\r\n\r\n").encode()


async def answer(reader):
    """Read one response and its body, with a timeout so that the test cannot hang."""
    async with asyncio.timeout(20):
        start = await reader.readuntil(b"\r\n\r\n")
        fields = dict(line.split(b": ", 1) for line in start.split(b"\r\n")[1:] if line)
        return start + await reader.readexactly(int(fields.get(b"content-length", b"0")))


async def test_a_body_of_unknown_length_is_refused(api):
    await open_round(api)
    reader, writer = await connect(api)
    body = encode(delta())
    writer.write(head(api, 0, body, length=None, extra={"Transfer-Encoding": "chunked"}.items()))
    writer.write(b"%x\r\n%b\r\n0\r\n\r\n" % (len(body), body))
    assert b'"length-required"' in await answer(reader)
    writer.close()


@pytest.mark.parametrize("model", [MODEL, LARGE])
async def test_a_sender_that_uses_expect_gets_continue(api, model):
    await open_round(api, model)
    reader, writer = await connect(api)
    body = encode({name: np.ones(array.shape, np.float32) for name, array in model.items()})
    writer.write(head(api, 0, body, extra={"Expect": "100-continue"}.items()))
    assert await answer(reader) == b"HTTP/1.1 100 Continue\r\n\r\n"
    writer.write(body)
    assert (await answer(reader)).startswith(b"HTTP/1.1 200")
    writer.close()


async def test_a_sender_rejected_mid_upload_gets_the_reason_and_can_continue(api):
    await open_round(api, LARGE, clients=2, clientsPerRound=1)
    body = large()
    reader, writer = await connect(api)
    writer.write(head(api, 0, body) + body[:300_000])
    await writer.drain()
    assert (await api.upload(1, 1, body))[0] == 200
    assert b'"round-closed"' in await answer(reader)
    writer.write(body[300_000:])
    writer.write(b"GET /health HTTP/1.1\r\nHost: x\r\n\r\n")
    assert (await answer(reader)).startswith(b"HTTP/1.1 200")
    writer.close()


async def test_a_newer_upload_replaces_a_stalled_one_from_the_same_client(api):
    await open_round(api, LARGE, clients=1)
    body = large()
    reader, writer = await connect(api)
    writer.write(head(api, 0, body) + body[:300_000])
    await writer.drain()
    assert (await api.upload(1, 0, body))[0] == 200
    assert b"a newer upload" in await answer(reader)
    writer.close()


async def test_a_stalled_upload_times_out(tmp_path):
    async with running(tmp_path, idle_seconds=0.05) as api:
        await open_round(api, LARGE)
        body = large()
        reader, writer = await connect(api)
        writer.write(head(api, 0, body) + body[:300_000])
        assert b"nothing arrived for 0.05 s" in await answer(reader)
        writer.close()


async def test_uploads_beyond_the_limit_are_queued(tmp_path):
    async with running(tmp_path, max_uploads=1) as api:
        await open_round(api, LARGE)
        body = large()
        _, writer = await connect(api)
        writer.write(head(api, 0, body) + body[:300_000])
        await writer.drain()
        second = asyncio.create_task(api.upload(1, 1, body))
        third = asyncio.create_task(api.get("/v1/rounds/1?wait=0.05"))
        await third
        assert not second.done()
        writer.write(body[300_000:])
        assert (await second)[0] == 200
        writer.close()


@pytest.mark.parametrize(
    "start", [b"", b"GET / HTTP/1.1\r\nHost:", b"POST /aggregate HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n\r\n{"]
)
async def test_a_request_that_does_not_arrive_in_time_is_cut_off(tmp_path, monkeypatch, start):
    monkeypatch.setattr("fedjob_protocol._http.server.REQUEST_SECONDS", 0.05)
    async with running(tmp_path) as api:
        reader, writer = await connect(api)
        writer.write(start)
        with pytest.raises((ConnectionResetError, asyncio.IncompleteReadError)):
            await answer(reader)
        writer.close()


async def test_idle_connections_do_not_block_other_clients(tmp_path, monkeypatch):
    monkeypatch.setattr("fedjob_aggregator._http.server.max_connections", lambda: 4)
    async with running(tmp_path) as api:
        idle = [await connect(api) for _ in range(6)]
        for reader, _ in idle[:2]:
            with pytest.raises((ConnectionResetError, asyncio.IncompleteReadError)):
                await answer(reader)
        assert (await api.call("GET", "/health"))[0] == 200
        for _, writer in idle:
            writer.close()


@pytest.mark.parametrize("length", [100_000, 1_000_000])
async def test_draining_a_rejected_body_has_a_timeout(tmp_path, monkeypatch, length):
    monkeypatch.setattr("fedjob_protocol._http.server.LINGER_SECONDS", 0.05)
    async with running(tmp_path) as api:
        await open_round(api, LARGE)
        reader, writer = await connect(api)
        writer.write(head(api, 9, b"", length=length) + b"x" * 70_000)
        assert b'"not-a-participant"' in await answer(reader)
        with pytest.raises((ConnectionResetError, asyncio.IncompleteReadError)):
            await answer(reader)
        writer.close()


async def test_an_update_that_several_threads_fold_gives_the_mean(tmp_path, monkeypatch):
    monkeypatch.setattr("fedjob_aggregator._aggregation.folding.PARALLEL_ELEMENTS", 1000)
    monkeypatch.setattr("fedjob_aggregator._aggregation.folding.os.cpu_count", lambda: 3)
    rng = np.random.default_rng(3)
    values = rng.normal(size=(2, 200_000)).astype(np.float32)
    async with running(tmp_path) as api:
        await open_round(api, LARGE, clients=2)
        for client in range(2):
            body = encode({"a": values[client], "b": np.zeros((3, 5), np.float32)})
            assert (await api.upload(1, client, body))[0] == 200
        await api.wait(1)
        arrays, _ = decode(await api.get("/v1/models/latest"))
        sums = weighted_sum([(value, 10) for value in values], 30)
        assert np.array_equal(arrays["a"], mean(LARGE["a"], sums, 20, 30))


async def test_a_large_update_is_refused_while_the_request_before_it_is_answered(api):
    await open_round(api, LARGE)
    reader, writer = await connect(api)
    writer.write(b"GET /health HTTP/1.1\r\nHost: x\r\n\r\n" + head(api, 0, large()) + large())
    assert (await answer(reader)).startswith(b"HTTP/1.1 200")
    assert b"after the answer to the previous request" in await answer(reader)
    writer.close()
