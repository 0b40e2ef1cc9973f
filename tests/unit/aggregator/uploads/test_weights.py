"""A model that travels in 16 bits, between the client's own transfers and the real application."""

import asyncio
from dataclasses import replace

import aiohttp
import numpy as np
import pytest

from fedjob_client._tasks.transfer.aggregator import Transfer, TransferError
from fedjob_client._tasks.transfer.model_form import CHECKPOINT, ModelForm
from fedjob_client._training.encoding import arrays_of, encode_update, encode_weights, without_weights
from fedjob_client._training.training import train
from fedjob_client.errors import NonFiniteError
from fedjob_protocol._codes.routes import CHECKSUM_HEADER, HALVES_HEADER
from fedjob_protocol._messages.client_api import ModelOrigin
from fedjob_protocol._numerics.halves import halve, key_of, widened
from fedjob_protocol._numerics.tensor_description import ModelDescription
from fedjob_protocol._numerics.tensors import DType, encode, xxh3_of
from fedjob_protocol.aggregator_api import TrainingReport, checkpoint_name
from tests.support.waiting import WAIT_SECONDS, async_wait_until
from tests.unit.aggregator.harness import JOB, running

SHAPES = {"a": (613, 587), "b": (5,), "c": (0, 3), "d": (3, 7001), "e": (), "f": (2,)}
HALVES = {"a": "BF16", "c": "BF16", "d": "F16", "e": "BF16"}
MODEL = {
    name: np.random.default_rng(0).normal(size=shape).astype(np.float64 if name == "f" else np.float32)
    for name, shape in SHAPES.items()
}
HALVED = ModelForm(halves=HALVES, needs_digest=False)
ASKING = {HALVES_HEADER: key_of(HALVES)}


def in_type(array, dtype):
    out = np.empty(array.shape, dtype)
    halve(np.asarray(array, np.float32).reshape(-1), out.reshape(-1))
    return out


async def start(api, halves=HALVES):
    await api.open(0, clients=1, maxModelBytes=1 << 30)
    await api.upload(0, body=encode(MODEL, ModelDescription(halves=halves).metadata))
    await api.wait(0)


async def download(api, form):
    base = await api.base()
    origin = ModelOrigin(model_url=f"{api.url}/v1/models/{base['round']}", max_model_bytes=1 << 30, **base)
    async with aiohttp.ClientSession() as session:
        return await Transfer(session, job_uid=JOB).load(origin, seconds=WAIT_SECONDS, form=form)


def trained(base, client, largest=0.0):
    """Return the update of a client that computes in 16 bits: as weights if its base has them, else as differences."""
    random = np.random.default_rng([client, base.round])
    arrays = {}
    for name, values in base.params.items():
        arrays[name] = np.asarray(random.normal(0, 0.02, values.shape), np.float32)
        if name == "a":
            arrays[name][3, 4] += largest
        if name in HALVES:
            before = widened(in_type(widened(values), DType(HALVES[name]).numpy))
            weights = in_type(before + arrays[name], DType(HALVES[name]).numpy)
            arrays[name] = weights if base.halves else np.asarray(widened(weights) - before)
    return encode_weights(arrays, base, 10 + client, TrainingReport())


async def send(api, number, client, update):
    return await api.upload(number, client, b"".join(update.blocks), examples=update.examples)


async def run_round(api, number, forms, largest=0.0, **changes):
    await api.open(number, clients=len(forms), **changes)
    for client, form in enumerate(forms):
        status, answer, _ = await send(api, number, client, trained(await download(api, form), client, largest))
        assert status == 200, answer
    return (await api.wait(number))["record"]


@pytest.mark.costly
@pytest.mark.parametrize(
    ("clients", "largest", "strategy", "settings"),
    [
        (3, 0.0, {"name": "FedAvg"}, {}),
        (3, 1e12, {"name": "FedAvgM"}, {"staging_bytes": 0}),
        (5, 1e12, {"name": "FedAvg"}, {}),
        (2, 0.0, {"name": "FedAvg", "parameters": {"clipNorm": 0.5}}, {}),
        (3, 0.0, {"name": "Median"}, {}),
    ],
    ids=["in memory", "on disk, with a large value", "large value", "clipped", "robust"],
)
async def test_weights_give_the_digest_of_differences_in_half_the_bytes(tmp_path, clients, largest, strategy, settings):
    mixed = [CHECKPOINT] + [HALVED] * (clients - 1)
    records = []
    for name, halves, forms in (("float32", None, [CHECKPOINT] * clients), ("halves", HALVES, mixed)):
        async with running(tmp_path / name, **settings) as api:
            await start(api, halves)
            await run_round(api, 1, forms, largest, strategy=strategy)
        async with running(tmp_path / name, **settings) as api:  # it has to read its checksums again
            records.append(await run_round(api, 2, forms, strategy=strategy))
    assert records[0]["digest"] == records[1]["digest"]
    whole, halved, *_ = (update["bytes"] for update in records[1]["contributors"])
    assert halved < 0.51 * whole


async def test_a_client_that_needs_the_digest_rounds_the_whole_checkpoint_to_the_same_bits(tmp_path):
    async with running(tmp_path) as api:
        await start(api)
        served = await download(api, HALVED)
        rounded = await download(api, replace(HALVED, needs_digest=True))
    assert served.halves == rounded.halves == HALVES
    assert {name: array.tobytes() for name, array in served.params.items()} == {
        name: array.tobytes() for name, array in rounded.params.items()
    }


async def test_a_client_with_other_halves_gets_the_checkpoint(tmp_path):
    async with running(tmp_path) as api:
        await start(api)
        model = await download(api, ModelForm(halves={"a": "BF16"}, needs_digest=False))
    assert not model.halves
    assert all(np.array_equal(model.params[name], MODEL[name]) for name in MODEL)


async def test_a_download_continues_at_any_byte_of_the_same_file(tmp_path):
    async with running(tmp_path) as api:
        await start(api)
        _, whole, headers = await api.call("GET", "/v1/models/0", headers=ASKING)
        assert xxh3_of(whole) == headers[CHECKSUM_HEADER]
        for begin in (1, 1001, 700_001, len(whole) - 42_007, len(whole) - 1):
            rest = {**ASKING, "Range": f"bytes={begin}-", "If-Range": headers["ETag"]}
            assert (await api.call("GET", "/v1/models/0", headers=rest))[:2] == (206, whole[begin:])
        assert (await api.call("GET", "/v1/models/0", headers=rest | {"If-Range": '"other"'}))[:2] == (200, whole)


@pytest.mark.costly
@pytest.mark.parametrize("form", [HALVED, ModelForm(needs_digest=False)], ids=["halves", "whole"])
@pytest.mark.parametrize("restarts", [False, True])
async def test_a_checkpoint_that_the_disk_has_damaged_is_refused(tmp_path, form, restarts):
    async def damage_and_download(api):
        with (tmp_path / checkpoint_name(0)).open("r+b") as file:
            file.seek(400_000)
            file.write(b"damaged!")
        found = []
        api.service.store.on_damage = found.append
        downloading = asyncio.create_task(download(api, form))
        await async_wait_until(lambda: found, "the aggregator's finding")
        downloading.cancel()  # it tries again and again, since this aggregator is not restarted
        with pytest.raises((asyncio.CancelledError, TransferError)):
            await downloading
        assert "round-000000.safetensors is damaged" in found[0]

    async with running(tmp_path) as api:
        await start(api)
        if not restarts:
            await damage_and_download(api)
    if restarts:
        async with running(tmp_path) as api:
            await damage_and_download(api)


def with_tensor(base, name, array):
    arrays = {other: np.zeros(shape, np.float32) for other, shape in SHAPES.items()}
    return encode_weights(arrays | {name: array}, base, 1, TrainingReport())


async def test_wrong_weights_are_refused_with_their_cause(tmp_path):
    infinite = in_type(MODEL["a"], DType.BF16.numpy)
    infinite.view(np.uint16)[7, 9] = 0xFF80
    async with running(tmp_path) as api:
        await start(api)
        base = await download(api, HALVED)
        cases = {
            "tensor 'a' has the value -inf at [7, 9]": with_tensor(base, "a", infinite),
            "is F16, expected BF16": with_tensor(base, "a", MODEL["a"].astype(np.float16)),
            "is F16, expected F32": with_tensor(base, "b", MODEL["b"].astype(np.float16)),
            "has shape [3], expected [613, 587]": with_tensor(base, "a", infinite[0, :3]),
            "but the round starts from": trained(replace(base, digest="sha256:" + "0" * 64), 0),
            "use a smaller learning rate": trained(base, 0, largest=1e30),
        }
        await api.open(1, clients=len(cases))
        for client, (cause, update) in enumerate(cases.items()):
            status, answer, _ = await send(api, 1, client, update)
            assert status >= 400
            assert cause in answer["detail"]


async def test_a_model_beyond_float16_is_named_before_the_training(tmp_path):
    async with running(tmp_path) as api:
        await start(api)
        base = await download(api, HALVED)
    base = replace(base, params=base.params | {"d": in_type(MODEL["d"] * 1e5, np.float16)})
    with pytest.raises(NonFiniteError, match="'d' beyond 65,504"):
        train(object(), base, 1, None, None)


async def test_a_job_without_halves_refuses_weights(tmp_path):
    async with running(tmp_path) as api:
        await start(api, None)
        await api.open(1)
        update = with_tensor(await download(api, HALVED), "a", in_type(MODEL["a"], DType.BF16.numpy))
        assert (await send(api, 1, 0, update))[1]["code"] == "wrong-dtype"


@pytest.mark.costly
async def test_a_client_reads_its_weights_as_their_difference(tmp_path):
    async with running(tmp_path) as api:
        await start(api)
        halved, whole = await asyncio.gather(download(api, HALVED), download(api, CHECKPOINT))
    weights, differences = trained(halved, 0), trained(whole, 0)
    assert without_weights(weights).digest == differences.digest
    assert encode_update(arrays_of(weights, DType.F32), 1, TrainingReport()).digest == differences.digest
