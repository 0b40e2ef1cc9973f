"""Upload staging: in memory within the budget, in an unlinked file beyond it, without data loss or leaks."""

import asyncio
import contextlib
import gc
import threading
import weakref
from concurrent.futures import ThreadPoolExecutor
from types import SimpleNamespace

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from fedjob_aggregator._aggregation.elements import VerifiedUpload, pieces
from fedjob_aggregator._storage.disk import read_blocks
from fedjob_aggregator._storage.staging import DISK_BLOCK_BYTES, MEMORY_BLOCK_BYTES, StagingArea
from fedjob_aggregator._uploads.reception import (
    BLOCKS_PER_TURN,
    Incoming,
    Reception,
    RequestBody,
    UploadHeaders,
    UploadReceiver,
)
from fedjob_aggregator._uploads.verification import InitialCheck, Verifier
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._numerics.clipping import sum_of_squares
from fedjob_protocol._numerics.tensors import encode, read_header
from fedjob_protocol._steps.lazy_arrays import flat_begins
from tests.support.waiting import WAIT_SECONDS, async_wait_until
from tests.unit.aggregator.harness import full

MIB = 1 << 20


def body_of(length):
    return np.random.default_rng(length).integers(0, 256, length, dtype=np.uint8).tobytes()


def is_on_disk(sink):
    return sink._file is not None


def pump(sink, body, step):
    """Alternately fill and drain a sink; return the drained data."""
    taken, position = [], 0
    while position < len(body):
        space = sink.space()
        count = min(step, len(space), len(body) - position)
        space[:count] = body[position : position + count]
        sink.advance(count)
        position += count
        while (block := sink.take()) is not None:
            taken.append(bytes(block))
            sink.store(block)
    return taken


@settings(max_examples=25, deadline=None)
@given(
    st.integers(1, 3 * DISK_BLOCK_BYTES),
    st.integers(1000, 2 * DISK_BLOCK_BYTES),
    st.booleans(),
    st.integers(0, 100),
)
def test_staged_data_round_trips(tmp_path_factory, length, step, on_disk, begin):
    folder = tmp_path_factory.mktemp("staging")
    body = body_of(length)
    sink = StagingArea(folder, 0 if on_disk else length).open(length)
    assert is_on_disk(sink) is on_disk
    taken = pump(sink, body, step)
    assert b"".join(taken) == body
    assert all(len(block) % 8 == 0 for block in taken[:-1])
    begin = min(begin, length)
    assert b"".join(bytes(block) for block in sink.blocks(begin, length)) == body[begin:]
    assert list(folder.iterdir()) == []
    sink.close()
    sink.close()


def test_a_large_update_has_the_same_norm_in_memory_and_on_disk(tmp_path):
    """Otherwise the same updates could produce a different digest."""
    values = np.random.default_rng(19).lognormal(0, 4, 1_100_000).astype(np.float32)  # chunking changes the bits
    body = encode({"a": np.ones(17, np.float32), "b": values})
    header, sums = read_header(body), []
    for budget in (0, len(body)):
        sink = StagingArea(tmp_path, budget).open(len(body))
        pump(sink, body, MIB)
        upload = VerifiedUpload(header=header, staged=sink)
        sums.append(sum_of_squares(values for _, values in pieces(upload, flat_begins(header.schema))))
        sink.close()
    assert sums[0] == sums[1]


def test_memory_is_processed_in_large_blocks_only():
    sink = StagingArea(None, 10 * MIB).open(10 * MIB)
    sink.advance(MEMORY_BLOCK_BYTES - 1)
    assert sink.take() is None
    sink.advance(1)
    assert len(sink.take()) == MEMORY_BLOCK_BYTES
    assert sink.take() is None


def test_a_verifier_that_fell_behind_takes_all_full_blocks_in_memory_at_once():
    sink = StagingArea(None, 15 * MIB).open(15 * MIB)
    sink.advance(13 * MIB)
    assert (len(sink.take()), sink.take()) == (12 * MIB, None)
    sink.advance(2 * MIB)
    assert (len(sink.take()), sink.take()) == (3 * MIB, None)


def test_a_sink_on_disk_takes_two_blocks_and_then_waits(tmp_path):
    sink = StagingArea(tmp_path, 0).open(5 * DISK_BLOCK_BYTES)
    for _ in range(2):
        assert len(sink.space()) == DISK_BLOCK_BYTES
        sink.advance(DISK_BLOCK_BYTES)
    assert len(sink.space()) == 0
    block = sink.take()
    assert len(sink.space()) == 0
    sink.store(block)
    assert len(sink.space()) == DISK_BLOCK_BYTES
    sink.close()


def test_uploads_over_budget_spill_to_disk_and_freed_memory_is_reused(tmp_path):
    area = StagingArea(tmp_path, 10 * MIB)
    first, second, third = (area.open(size * MIB) for size in (6, 5, 4))
    assert [is_on_disk(sink) for sink in (first, second, third)] == [False, True, False]
    memory = first.space().obj
    first.close()
    first.close()
    again, fourth = area.open(6 * MIB), area.open(1 * MIB)
    assert again.space().obj is memory
    assert is_on_disk(fourth)
    fourth.close()
    second.close()


def test_a_closed_sink_holds_no_memory_and_cannot_be_read(tmp_path):
    area = StagingArea(tmp_path, 3 * MIB)
    spare, sink = area.open(2 * MIB), area.open(MIB)
    memory = weakref.ref(sink.space().obj)
    spare.close()
    sink.close()
    assert memory() is None
    with pytest.raises(ValueError, match="released"):
        list(sink.blocks(0, MIB))


def test_the_default_budget_is_one_update_and_at_least_64_mib(tmp_path):
    area = StagingArea(tmp_path, None)
    area.expect(80 * MIB)
    first, second = area.open(80 * MIB), area.open(MIB)
    assert (is_on_disk(first), is_on_disk(second)) == (False, True)
    second.close()
    small = StagingArea(tmp_path, None)
    assert not any(is_on_disk(small.open(16 * MIB)) for _ in range(4))


def test_reading_past_the_end_of_a_file_is_an_error(tmp_path):
    path = tmp_path / "file"
    path.write_bytes(b"x" * 10)
    with path.open("rb") as file, pytest.raises(OSError, match="ends at byte 10, 11"):
        list(read_blocks(file, 4, 11, 3))


class Recorder:
    """A verifier that records its input and fails on request."""

    def __init__(self, error=None):
        self.seen = b""
        self.error = error

    def feed(self, block):
        if self.error is not None:
            raise self.error
        self.seen += bytes(block)


async def receive(sink, verifier, body):
    with ThreadPoolExecutor() as workers:
        reception = Reception(sink, verifier, workers)
        position = 0
        while position < len(body):
            await reception.room()
            space = reception.space()
            count = min(len(space), len(body) - position, 300_000)
            space[:count] = body[position : position + count]
            reception.advance(count)
            position += count
        await asyncio.wait_for(reception.room(), WAIT_SECONDS)
    return reception


@pytest.mark.parametrize("budget", [0, 16 * MIB])
async def test_the_verifier_receives_every_byte_in_order(tmp_path, budget):
    body = body_of(9 * MIB + 5)
    sink, verifier = StagingArea(tmp_path, budget).open(len(body)), Recorder()
    reception = await receive(sink, verifier, body)
    assert reception.received_bytes == len(body)
    assert verifier.seen == body
    sink.close()


async def test_fast_senders_share_a_worker_in_turns_of_several_blocks(tmp_path):
    area, order, both_wait = StagingArea(tmp_path, 0), [], threading.Event()
    first, second = (area.open(2 * BLOCKS_PER_TURN * DISK_BLOCK_BYTES) for _ in range(2))

    class Refilling:
        """A verifier during whose work the next block always arrives."""

        def __init__(self, sink):
            self.sink = sink

        def feed(self, _block):
            order.append(self.sink)
            self.sink.advance(len(self.sink.space()))

    with ThreadPoolExecutor(1) as worker:
        worker.submit(both_wait.wait, WAIT_SECONDS)
        receptions = [Reception(sink, Refilling(sink), worker) for sink in (first, second)]
        for reception in receptions:
            reception.advance(DISK_BLOCK_BYTES)
        both_wait.set()
        await async_wait_until(lambda: len(order) >= 4 * BLOCKS_PER_TURN, "all blocks")
    first.close()
    second.close()
    assert order == 2 * ([first] * BLOCKS_PER_TURN + [second] * BLOCKS_PER_TURN)


async def test_a_full_disk_is_reported_to_the_sender(tmp_path, monkeypatch):
    monkeypatch.setattr("fedjob_aggregator._storage.staging.write_all", full)
    sink = StagingArea(tmp_path, 0).open(5 * MIB)
    with pytest.raises(Refusal) as caught:
        await receive(sink, Recorder(), body_of(5 * MIB))
    assert caught.value.code is ErrorCode.STORAGE_FULL
    sink.close()


async def test_a_verifier_bug_does_not_accept_the_upload(tmp_path):
    sink = StagingArea(tmp_path, 8 * MIB).open(2 * MIB)
    with pytest.raises(ZeroDivisionError):
        await receive(sink, Recorder(ZeroDivisionError()), body_of(2 * MIB))


@pytest.mark.parametrize("cause", ["busy worker", "bad content", "full disk"])
async def test_a_discarded_upload_frees_its_memory_without_the_garbage_collector(tmp_path, monkeypatch, request, cause):
    gc.disable()
    request.addfinalizer(gc.enable)
    sink, is_free = StagingArea(tmp_path, 0).open(8 * MIB), threading.Event()
    monkeypatch.setattr(sink, "store", full if cause == "full disk" else sink.store)
    memory = weakref.ref(sink.space().obj)
    with ThreadPoolExecutor(1) as worker:
        if cause == "busy worker":
            worker.submit(is_free.wait, WAIT_SECONDS)
        reception = Reception(sink, Verifier(InitialCheck(), 8 * MIB) if cause == "bad content" else Recorder(), worker)
        reception.advance(2 * DISK_BLOCK_BYTES)
        if cause != "busy worker":
            with contextlib.suppress(Refusal):
                await reception.room()
            await asyncio.wrap_future(worker.submit(int))
        reception.discard()
        await asyncio.sleep(0)
        is_freed = memory() is None
        is_free.set()
    assert is_freed


@pytest.fixture
def gate(monkeypatch):
    """Hold the only worker at its first block until ``gate.open`` is set."""
    gate = SimpleNamespace(reached=threading.Event(), open=threading.Event())
    monkeypatch.setattr("os.cpu_count", lambda: 1)
    monkeypatch.setattr(
        "fedjob_aggregator._uploads.reception.Verifier.feed", lambda *_: (gate.reached.set(), gate.open.wait())
    )
    yield gate
    gate.open.set()


async def refusal_of(receiver, client, move):
    """Receive an initial model of 8 MiB from ``move``; return the reason for which it is refused."""
    fields = {"term": "1", "attempt": "1", "examples": "1", "digest": "xxh3-128:" + "0" * 32}
    headers = UploadHeaders(
        **{f"fedjob-{name}": value for name, value in fields.items()}, **{"content-length": str(8 * MIB)}
    )
    attempt = SimpleNamespace(round=0, spec=SimpleNamespace(max_model_bytes=8 * MIB))
    with pytest.raises(Refusal) as caught:
        await receiver.receive(client, headers, attempt, RequestBody(read=None, move=move), Incoming())
    return caught.value.detail


def has_memory(area):
    sink = area.open(8 * MIB)
    sink.close()
    return not is_on_disk(sink)


async def test_a_broken_upload_that_is_also_interrupted_frees_its_memory_after_the_worker(tmp_path, gate):
    area = StagingArea(tmp_path, 8 * MIB)
    receiver = UploadReceiver(area, None, max_uploads=1, idle_seconds=3600)

    async def breaks(reception, _length):
        reception.advance(MEMORY_BLOCK_BYTES)
        await asyncio.to_thread(gate.reached.wait, WAIT_SECONDS)
        asyncio.get_running_loop().call_soon(receiver.stop_all, Refusal(ErrorCode.ROUND_CLOSED, "closed"))
        raise Refusal(ErrorCode.TRUNCATED, "ended")

    await asyncio.create_task(refusal_of(receiver, 0, breaks))
    assert not has_memory(area)
    gate.open.set()
    await async_wait_until(lambda: has_memory(area), "free memory")


async def test_an_upload_that_waits_for_a_worker_is_dropped_at_once(tmp_path, gate, caplog):
    area = StagingArea(tmp_path, 16 * MIB)
    receiver = UploadReceiver(area, None, max_uploads=2, idle_seconds=3600)

    async def stalls(reception, _length):
        reception.advance(MEMORY_BLOCK_BYTES)
        await asyncio.Event().wait()

    uploads = asyncio.gather(*[refusal_of(receiver, client, stalls) for client in range(2)])
    await asyncio.to_thread(gate.reached.wait, WAIT_SECONDS)
    receiver.stop_all(Refusal(ErrorCode.UNAVAILABLE, "stopping"))
    assert await asyncio.wait_for(uploads, WAIT_SECONDS) == ["stopping"] * 2
    assert has_memory(area)
    assert not caplog.records


async def test_the_wait_for_a_slow_disk_does_not_count_as_the_senders_idle_time(tmp_path, gate):
    receiver = UploadReceiver(StagingArea(tmp_path, 0), None, max_uploads=1, idle_seconds=0.1)
    events = []

    async def waits(reception, _length):
        reception.advance(2 * DISK_BLOCK_BYTES)
        await asyncio.sleep(0.15)
        asyncio.get_running_loop().call_later(0.09, events.append, "still in time")
        gate.open.set()
        await asyncio.Event().wait()

    events.append(await asyncio.create_task(refusal_of(receiver, 0, waits)))
    assert events == ["still in time", f"nothing arrived for 0.1 s after {2 * DISK_BLOCK_BYTES} bytes"]


async def is_admitted(area, length):
    """Return whether an upload starts without waiting."""
    waiting = asyncio.ensure_future(area.wait_for_room(length))
    await asyncio.sleep(0)
    return not waiting.cancel()


def crowded(folder):
    """Return an area with one update of 80 MiB in memory and two on disk, and their sinks."""
    area = StagingArea(folder, None)
    area.expect(80 * MIB)
    return area, [area.open(80 * MIB) for _ in range(3)]


@pytest.mark.parametrize("ended", [0, 2], ids=["in memory", "on disk"])
async def test_a_third_upload_on_disk_waits_until_another_has_ended(tmp_path, ended):
    area, sinks = crowded(tmp_path)
    assert not await is_admitted(area, 80 * MIB)
    waiting = asyncio.ensure_future(area.wait_for_room(80 * MIB))
    await asyncio.sleep(0)
    sinks[ended].close()
    await asyncio.wait_for(waiting, WAIT_SECONDS)
    assert await is_admitted(area, 80 * MIB)
    for sink in sinks:
        sink.close()


@pytest.mark.parametrize(("free", "starts"), [(240 * MIB, True), (239 * MIB, False)])
async def test_slow_senders_hold_up_others_only_if_the_volume_is_full(tmp_path, monkeypatch, free, starts):
    area, sinks = crowded(tmp_path)
    looked = asyncio.Event()
    monkeypatch.setattr("fedjob_aggregator._storage.staging.PATIENCE_SECONDS", 0.01)
    monkeypatch.setattr("shutil.disk_usage", lambda _: looked.set() or SimpleNamespace(free=free))
    waiting = asyncio.ensure_future(area.wait_for_room(80 * MIB))
    await asyncio.wait_for(looked.wait(), WAIT_SECONDS)
    assert waiting.cancel() is not starts
    for sink in sinks:
        sink.close()


async def test_no_upload_waits_for_those_that_are_held_until_the_commit(tmp_path):
    area, sinks = crowded(tmp_path)
    for sink in sinks:
        sink.is_held = True
    assert await is_admitted(area, 80 * MIB)
    for sink in sinks:
        sink.close()
