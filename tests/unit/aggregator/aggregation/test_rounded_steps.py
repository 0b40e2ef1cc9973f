"""Rounded steps, between the real application and the client's own transfers."""

from contextlib import asynccontextmanager
from dataclasses import replace

import aiohttp
import numpy as np
import pytest

from fedjob_aggregator._storage.steps import step_file
from fedjob_client._tasks.metrics import MetricsRecorder
from fedjob_client._tasks.transfer.aggregator import Transfer
from fedjob_client._tasks.transfer.model_form import CHECKPOINT, ModelForm, halved
from fedjob_client._training.encoding import encode_update
from fedjob_client._training.random_rounding import on_grids
from fedjob_protocol._messages.client_api import ModelOrigin
from fedjob_protocol._numerics.grid import Grids
from fedjob_protocol._numerics.rounded_step import rounded_block, stepped
from fedjob_protocol._numerics.tensor_description import ModelDescription
from fedjob_protocol._numerics.tensors import decode, encode
from fedjob_protocol.aggregator_api import TrainingReport, state_name
from tests.support.waiting import WAIT_SECONDS
from tests.unit.aggregator.harness import JOB, running

SHAPES = {"a": (613, 487), "b": (5,), "c": (0, 3), "d": (3, 7001), "e": (), "f": (2,)}
MODEL = {
    name: np.random.default_rng(0).normal(0, 0.1, shape).astype(np.float64 if name == "f" else np.float32)
    for name, shape in SHAPES.items()
}
HALVES = {"a": "BF16", "b": "BF16", "d": "F16"}
FORMS = {
    "checksum": ModelForm(needs_digest=False),
    "party": ModelForm(is_signed=True),
    "halves": ModelForm(halves=HALVES, needs_digest=False),
    "party with halves": ModelForm(halves=HALVES, needs_digest=False, is_signed=True),
}


class Client:
    def __init__(self, api, session, form):
        self.api, self.form, self.recorder = api, form, MetricsRecorder()
        self.transfer = Transfer(session, job_uid=JOB, recorder=self.recorder)

    async def load(self):
        """Return the newest model, and the bits for each value that it has cost."""
        base, before = await self.api.base(), self.recorder.received_bytes._value.get()
        origin = ModelOrigin(model_url=f"{self.api.url}/v1/models/{base['round']}", max_model_bytes=1 << 30, **base)
        model = await self.transfer.load(origin, seconds=WAIT_SECONDS, form=self.form)
        return model, 8 * (self.recorder.received_bytes._value.get() - before) / sum(map(np.size, MODEL.values()))


@asynccontextmanager
async def job(folder, halves=None, **settings):
    async with running(folder) as api, aiohttp.ClientSession() as session:
        if not await api.base():
            await api.open(0, clients=1, maxModelBytes=1 << 30, **settings)
            await api.upload(0, body=encode(MODEL, ModelDescription(halves=halves).metadata))
            await api.wait(0)
        yield api, lambda form=CHECKPOINT: Client(api, session, form)


async def run_round(api, number, clients=1, **settings):
    model, metadata = decode(await api.get("/v1/models/latest"))
    await api.open(number, clients=clients, **settings)
    for client in range(clients):
        random = np.random.default_rng([number, client])
        change = {name: np.asarray(random.normal(0, 0.01, shape), np.float32) for name, shape in SHAPES.items()}
        update = on_grids(
            encode_update(change, 10, TrainingReport()), model, Grids.read(metadata, model), weight=10, seed=0
        )
        await api.upload(number, client, b"".join(update.blocks))
    return (await api.wait(number))["record"]


def bits_of(model):
    return {name: array.tobytes() for name, array in model.params.items()}


@pytest.mark.costly
@pytest.mark.parametrize(("kind", "form"), [("Int2", name) for name in FORMS] + [("Int4", "halves"), ("Int8", "party")])
async def test_a_client_downloads_only_the_step_and_holds_the_checkpoint_bit_for_bit(tmp_path, kind, form):
    async with job(tmp_path, HALVES, updateType=kind) as (api, new_client):
        client = new_client(FORMS[form])
        await client.load()
        for number in (1, 2, 3):
            record = await run_round(api, number, updateType=kind, strategy={"name": "FedAvgM"})
            model, bits = await client.load()
            whole, _ = await new_client().load()
            assert bits < int(kind[-1]) + 0.1
            assert (model.digest, model.metadata) == (record["digest"], whole.metadata)
            assert bits_of(model) == bits_of(halved(whole, HALVES) if model.halves else whole)


@pytest.mark.costly
async def test_parties_sign_one_view_however_they_have_got_the_model_and_none_downloads_32_bits(tmp_path):
    async with job(tmp_path, HALVES, updateType="Int4") as (api, new_client):
        following = [new_client(FORMS[name]) for name in ("party", "party with halves")]
        first = [await client.load() for client in following]
        await run_round(api, 1, updateType="Int4")
        second = [await client.load() for client in (*following, new_client(FORMS["party with halves"]))]
    assert first[1][1] < 16.1
    assert [len({model.view for model, _ in loads}) for loads in (first, second, first + second)] == [1, 1, 2]


@pytest.mark.costly
@pytest.mark.parametrize(("kind", "missed", "expected_bits"), [("Int2", 3, 6), ("Int8", 3, 24), ("Int8", 4, 32)])
async def test_a_client_that_has_missed_rounds_catches_up_in_the_cheaper_way(tmp_path, kind, missed, expected_bits):
    async with job(tmp_path, updateType=kind) as (api, new_client):
        client = new_client()
        await client.load()
        for number in range(1, missed + 1):
            await run_round(api, number, updateType=kind)
        model, bits = await client.load()
        assert bits == pytest.approx(expected_bits, abs=0.3)
        assert bits_of(model) == bits_of((await new_client().load())[0])
    assert sum(file.stat().st_size for file in tmp_path.glob("*/step-*")) < 4 * sum(map(np.size, MODEL.values()))


def flip_a_level(file):
    data = file.read_bytes()
    file.write_bytes(data[:-999] + bytes([data[-999] ^ 0x10]) + data[-998:])


@pytest.mark.costly
@pytest.mark.parametrize("form", ["checksum", "party"])
@pytest.mark.parametrize(
    "damage",
    [flip_a_level, lambda file: file.unlink(), lambda file: file.write_bytes(b"x")],
    ids=["bit", "gone", "cut"],
)
async def test_a_step_that_is_lost_or_damaged_only_costs_a_whole_download(tmp_path, damage, form):
    async with job(tmp_path, updateType="Int2") as (api, new_client):
        client = new_client(replace(FORMS[form], keeps_last=False))
        await client.load()
        await run_round(api, 1, updateType="Int2")
        damage(step_file(tmp_path, 1))
        model, bits = await client.load()
        assert bits > 32
        assert bits_of(model) == bits_of((await new_client().load())[0])


@pytest.mark.costly
@pytest.mark.parametrize("strategy", ["FedAvgM", "Median"])
async def test_the_rest_survives_a_restart(tmp_path, strategy):
    settings = {"updateType": "Int2", "strategy": {"name": strategy}}
    async with job(tmp_path / "whole", **settings) as (api, _):
        expected = [(await run_round(api, number, 3, **settings))["digest"] for number in (1, 2)]
    for number, digest in enumerate(expected, 1):
        async with job(tmp_path / "restarted", **settings) as (api, _):
            assert (await run_round(api, number, 3, **settings))["digest"] == digest


@pytest.mark.costly
@pytest.mark.parametrize("halves", [None, HALVES])
async def test_model_and_rest_together_lose_nothing_of_the_strategy_s_change(tmp_path, halves):
    async with job(tmp_path, halves, updateType="Int2") as (api, _):
        for number in (1, 2, 3):
            model, metadata = decode(await api.get("/v1/models/latest"))
            signs = {name: np.sign(array).astype(np.float32) / 1024 for name, array in MODEL.items()}
            exact = replace(Grids.read(metadata, model), units={"a": 2.0**-10, "d": 2.0**-10})
            update = on_grids(encode_update(signs, 1, TrainingReport()), model, exact, weight=1, seed=0)
            await api.open(number, clients=1, updateType="Int2", strategy={"name": "FedAvg"})
            await api.upload(number, 0, b"".join(update.blocks), examples=1)
            await api.wait(number)
        model, _ = decode(await api.get("/v1/models/3"))
    rests, _ = decode((tmp_path / state_name(3)).read_bytes())
    for name in "ad":
        np.testing.assert_allclose(model[name] + rests[f"fedjob.rest/{name}"], MODEL[name] + 3 * signs[name], atol=1e-7)


@pytest.mark.parametrize("bits", [2, 4, 8])
@pytest.mark.parametrize("shape", ["normal", "one value", "rare rows", "heavy tails", "tiny", "huge"])
def test_any_change_arrives_within_a_few_steps(bits, shape):
    random = np.random.default_rng(0)
    normal, indices = random.standard_normal(10_000), np.arange(10_000)
    kinds = {"one value": indices == 7, "rare rows": indices % 2000 < 40, "heavy tails": random.standard_cauchy(10_000)}
    change = (normal * (kinds | {"normal": 1, "tiny": 1e-20, "huge": 1e30})[shape]).astype(np.float32)
    rest = change.copy()
    for _ in range(16 // bits):
        rest -= stepped(np.zeros_like(rest), rounded_block(rest, bits), bits, None)
    assert np.linalg.norm(rest.astype(float)) < 0.06 * np.linalg.norm(change.astype(float))
