"""Uploads in ranges, request by request."""

import asyncio
from contextlib import asynccontextmanager, closing
from types import SimpleNamespace

import numpy as np
import pytest

from fedjob_aggregator._uploads import partial
from fedjob_protocol._numerics.tensors import encode
from fedjob_protocol._privacy.credentials import credential
from fedjob_protocol._transfer.upload import PIECE_BYTES
from tests.support.waiting import async_wait_until
from tests.unit.aggregator.harness import KEY, SECRETS, running

VALUES = np.arange(500_000, dtype=np.float32) / 2**20
BODY = encode({"w": VALUES})
"""Two pieces and a short one."""
STAGING = pytest.mark.parametrize("staging_bytes", [None, 0], ids=["memory", "disk"])


@asynccontextmanager
async def in_round(folder, clients=1, **settings):
    async with running(folder, **settings) as api:
        await api.initialise({"w": np.zeros_like(VALUES)})
        await api.open(1, clients=clients)
        yield api


async def put(api, number=None, *, body=BODY, client=0, data=None, **changes):
    """Send a piece, or ask for the state. Return the code of a refusal, the kept spans, or the status."""
    headers = api.headers(body, **{"Fedjob-Length": str(len(body))} | changes)
    if number is not None:
        headers["Fedjob-Offset"] = str(number * PIECE_BYTES)
        data = data or body[number * PIECE_BYTES :][:PIECE_BYTES]
    status, answer, _ = await api.call("PUT", f"/v1/rounds/1/updates/{client}", data=data, headers=headers)
    return answer["code"] if status >= 400 else answer["spans"] if status == 202 else status


async def put_all(api, numbers=(None, 0, 1, 2, None), **changes):
    return [await put(api, number, **changes) for number in numbers][-1]


@STAGING
async def test_pieces_count_once_in_any_order_and_only_all_together(tmp_path, staging_bytes):
    async with in_round(tmp_path, staging_bytes=staging_bytes) as api:
        assert await put_all(api, (None, 2, 2, 0, 0, None)) == [[0, PIECE_BYTES], [2 * PIECE_BYTES, len(BODY)]]
        assert not api.service.state.current.settled
        assert await put_all(api, (1, None)) == 200
        (update,) = (await api.wait(1))["record"]["contributors"]
        assert update["bytes"] == len(BODY)
        assert await put(api) == 200, "the answer may have been lost"
        assert (await api.get("/v1/models/1")).endswith(VALUES.tobytes())


async def test_wrong_requests_are_refused_and_spare_the_upload(tmp_path):
    async with in_round(tmp_path, clients=2) as api:
        assert await put(api, 0) == "truncated"
        await put_all(api, (None, 0))
        assert await put(api, attempt=2) == "round-conflict"
        assert await put(api, client=2) == "not-a-participant"
        assert await put(api, 1, client=1) == "truncated"
        assert await put(api, client=1, **{"Fedjob-Length": str(10**15)}) == "too-large"
        for length in ("0", "-1", "many"):
            assert await put(api, **{"Fedjob-Length": length}) == "bad-request"
        for number in (-1, 2, 3):
            assert await put(api, number, data=bytes(PIECE_BYTES)) == "bad-request"
        assert await put_all(api, (1, 2, None)) == 200


async def test_a_client_cannot_send_the_pieces_of_another(tmp_path):
    async with running(tmp_path, **SECRETS) as api:
        for number in (None, 2):
            assert await put(api, number, **{"Fedjob-Token": credential(KEY, "client/1")}) == "forbidden"


async def test_a_damaged_upload_starts_again_and_an_invalid_one_fails_its_client(tmp_path):
    async with in_round(tmp_path, clients=2) as api:
        await put_all(api, (None, 0, 2))
        await put(api, 1, data=bytes(PIECE_BYTES))
        assert await put(api) == "digest-mismatch"
        assert await put_all(api) == 200
        assert await put_all(api, client=1, body=encode({"w": VALUES + np.inf})) == "non-finite"
        assert [each["client"] for each in (await api.wait(1))["record"]["contributors"]] == [0]


async def test_other_bytes_end_an_upload(tmp_path):
    other = encode({"w": -VALUES})
    async with in_round(tmp_path) as api:
        await put_all(api, (None, 0))
        assert await put(api, body=other) == []
        assert await put(api, 2) == "truncated"
        assert await put_all(api, body=other) == 200


@STAGING
async def test_what_has_arrived_outlives_attempt_and_term(tmp_path, staging_bytes):
    async with in_round(tmp_path, staging_bytes=staging_bytes) as api:
        await put_all(api, (None, 1))
        await api.open(1, clients=1, attempt=2, term=2)
        assert await put(api, 0) == "stale-term"
        assert await put(api, attempt=2, term=2) == [[PIECE_BYTES, 2 * PIECE_BYTES]]
        assert await put_all(api, (0, 2, None), attempt=2, term=2) == 200
        await api.wait(1)
        assert (await api.get("/v1/models/1")).endswith(VALUES.tobytes())


async def test_a_paused_upload_keeps_its_bytes_and_holds_nobody_up(tmp_path):
    async with in_round(tmp_path, clients=2, max_uploads=1, staging_bytes=len(BODY), idle_seconds=0.05) as api:
        await put_all(api, (None, 0))
        await asyncio.sleep(0.3)
        assert await put_all(api, client=1) == 200
        assert await put_all(api, (1, 2, None)) == 200


async def test_a_committed_round_frees_what_has_arrived_in_part(tmp_path):
    async with in_round(tmp_path, clients=2) as api:
        await put_all(api, (None, 0))
        await api.open(1, clients=2, attempt=2, clientsPerRound=1)
        assert await put_all(api, client=1, attempt=2) == 200
        await api.wait(1)
        assert not api.service._receiver._area._in_memory


async def test_a_silent_upload_gives_way_if_there_is_no_other_room(tmp_path, monkeypatch):
    monkeypatch.setattr("fedjob_aggregator._storage.staging.PATIENCE_SECONDS", 0.01)
    async with in_round(tmp_path, clients=2, staging_bytes=len(BODY), idle_seconds=0.05) as api:
        monkeypatch.setattr("fedjob_aggregator._storage.staging.shutil.disk_usage", lambda _: SimpleNamespace(free=0))
        await put_all(api, (None, 0))
        assert await put_all(api, client=1) == 200
        assert await put(api) == []


async def test_an_upload_of_too_many_parts_is_dropped(tmp_path, monkeypatch):
    monkeypatch.setattr(partial, "MAX_SPANS", 1)
    async with in_round(tmp_path) as api:
        assert await put_all(api, (None, 0, 2, None)) == "bad-request"
        assert await put(api) == []


@asynccontextmanager
async def stalled(api, sent):
    """Send only the start of the first piece, and yield the connection."""
    fields = api.headers(BODY) | {"Fedjob-Length": len(BODY), "Fedjob-Offset": 0, "Content-Length": PIECE_BYTES}
    head = "".join(f"{name}: {value}\r\n" for name, value in fields.items())

    async def has_arrived():
        return await put(api) == [[0, len(sent)]]

    await put(api)
    reader, writer = await asyncio.open_connection("127.0.0.1", api.url.rpartition(":")[2])
    with closing(writer):
        writer.write(f"PUT /v1/rounds/1/updates/0 HTTP/1.1\r\n{head}\r\n".encode() + sent)
        await async_wait_until(has_arrived, "its bytes count")
        yield reader


@STAGING
async def test_the_bytes_of_a_dead_connection_count_and_it_can_change_none_later(tmp_path, staging_bytes):
    async with in_round(tmp_path, staging_bytes=staging_bytes) as api, stalled(api, BODY[:1001]) as reader:
        assert await put(api, data=BODY[1001:], **{"Fedjob-Offset": "1001"}) == [[0, len(BODY)]]
        assert b" 202 " in await reader.readline()
        assert await put(api) == 200
        await api.wait(1)
        assert (await api.get("/v1/models/1")).endswith(VALUES.tobytes())


async def test_the_size_of_the_initial_model_is_known_before_it_has_arrived(tmp_path):
    async with running(tmp_path) as api:
        for attempt, length, expected in ((1, 10**15, None), (2, len(BODY), len(BODY))):
            await api.open(0, clients=1, attempt=attempt)
            headers = api.headers(BODY, attempt=attempt, **{"Fedjob-Length": str(length)})
            await api.call("PUT", "/v1/rounds/0/updates/0", headers=headers)
            assert (await api.get("/v1/rounds/0")).get("modelBytes") == expected
