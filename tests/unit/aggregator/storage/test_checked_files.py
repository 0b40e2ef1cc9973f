"""A file that the disk damages while the aggregator runs is noticed by whoever reads the damaged part."""

import asyncio
import io
import os

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st

from fedjob_aggregator._storage.checked_files import PAGE_BYTES, CheckedFile, Pages
from fedjob_protocol._numerics.tensors import encode
from fedjob_protocol.aggregator_api import checkpoint_name, state_name
from tests.support.waiting import async_wait_until
from tests.unit.aggregator.aggregation import test_rounded_steps as rounded
from tests.unit.aggregator.harness import delta, running

SIZE = 3 * PAGE_BYTES + 500
CONTENT = np.random.default_rng(0).bytes(SIZE)
OFFSETS = st.integers(0, SIZE - 1) | st.sampled_from([PAGE_BYTES - 1, PAGE_BYTES, 3 * PAGE_BYTES])


def flip(file, position=-1):
    content = bytearray(file.read_bytes())
    content[position] ^= 4
    file.write_bytes(content)


def refuse(problem):
    raise OSError(problem)


@given(cuts=st.lists(OFFSETS, max_size=4), begin=OFFSETS, count=OFFSETS, flipped=OFFSETS)
def test_a_read_gives_the_written_bytes_or_fails_for_a_page_that_it_needs(
    tmp_path_factory, cuts, begin, count, flipped
):
    pages = Pages()
    ends = [0, *sorted(cuts), SIZE]
    path = tmp_path_factory.getbasetemp() / "checked"
    path.write_bytes(b"".join(pages.taken_from(map(memoryview(CONTENT).__getitem__, map(slice, ends, ends[1:])))))
    flip(path, flipped)
    with CheckedFile(io.FileIO(path), pages, refuse) as file:
        file.seek(begin)
        if begin // PAGE_BYTES <= flipped // PAGE_BYTES <= (begin + count) // PAGE_BYTES:
            with pytest.raises(OSError, match="is damaged"):
                file.read(count + 1)
        else:
            assert file.read(count + 1) == CONTENT[begin : begin + count + 1]


async def fails_to_commit(api, number):
    async def has_failed():
        return (await api.get(f"/v1/rounds/{number}")).get("storage")

    await async_wait_until(has_failed, "the failure of the commit")
    return api.service.store.last_round == number - 1


@pytest.mark.parametrize("restarts", [False, True])
@pytest.mark.parametrize(
    ("name", "harm"),
    [
        (checkpoint_name, flip),
        (state_name, flip),
        (checkpoint_name, lambda file: os.truncate(file, 2 * PAGE_BYTES)),
        (state_name, os.unlink),
    ],
    ids=["model", "momentum", "cut", "gone"],
)
async def test_no_round_is_committed_on_a_damaged_file(tmp_path, name, harm, restarts):
    update = {"w": np.ones(100_000, np.float32)}
    strategy = {"name": "FedAvgM"}

    async def second_round(api):
        found = []
        api.service.store.on_damage = found.append
        await api.open(2, clients=1, strategy=strategy)
        harm(tmp_path / name(1))
        await api.upload(2, body=encode(update))
        assert await fails_to_commit(api, 2)
        assert name(1) in found[0]

    async with running(tmp_path) as api:
        await api.initialise(update)
        await api.commit(1, [update], strategy=strategy)
        if not restarts:
            await second_round(api)
    if restarts:
        async with running(tmp_path) as api:
            await second_round(api)


@pytest.mark.costly
async def test_a_damaged_rest_enters_no_step(tmp_path):
    async with rounded.job(tmp_path, updateType="Int4") as (api, _):
        await rounded.run_round(api, 1, updateType="Int4")
        flip(tmp_path / state_name(1))
        round_two = asyncio.create_task(rounded.run_round(api, 2, updateType="Int4"))
        assert await fails_to_commit(api, 2)
        round_two.cancel()


async def test_the_model_before_a_damaged_one_is_still_served(tmp_path):
    async with running(tmp_path) as api:
        await api.initialise()
        await api.commit(1, [delta()])
        first = await api.get("/v1/models/0")
    flip(tmp_path / checkpoint_name(1))
    async with running(tmp_path) as api:
        assert (await api.get("/v1/state"))["damage"]["intactRound"] == 0
        assert await api.get("/v1/models/0") == first
        for which in ("1", "latest"):
            assert "round-000001.safetensors is damaged" in (await api.get(f"/v1/models/{which}"))["detail"]


async def test_an_initial_file_past_the_limit_is_not_read(tmp_path):
    file = tmp_path / "large.safetensors"
    file.touch()
    os.truncate(file, 1 << 30)
    async with running(tmp_path / "job") as api:
        await api.open(0, clients=1, maxModelBytes=1000, initialModel={"location": str(file)})
        assert "the limit is 1000; raise model.maxBytes" in (await api.get("/v1/models/initial"))["detail"]
