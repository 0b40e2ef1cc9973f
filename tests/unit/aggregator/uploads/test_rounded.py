"""Updates on grids, as the client builds them, against the real application."""

import numpy as np
import pytest
import safetensors.numpy

from fedjob_client._training.encoding import arrays_of, encode_update
from fedjob_client._training.random_rounding import on_grids
from fedjob_protocol._numerics.grid import Grids
from fedjob_protocol._numerics.rounded_update import LEVELS, SPREADS, UNITS
from fedjob_protocol._numerics.tensors import DType, decode, encode
from fedjob_protocol.aggregator_api import TrainingReport
from tests.unit.aggregator.harness import running

SHAPES = {"a": (3, 7001), "b": (5,), "c": (0, 3), "d": (313, 287), "e": ()}
MODEL = {name: np.zeros(shape, np.float32) for name, shape in SHAPES.items()}
EXAMPLES = (10, 20, 70)
NOISE = {"differential": {"unit": "Client", "clipNorm": 1, "noiseMultiplier": 1, "delta": 1e-5, "maxEpsilon": 99}}


def change(client, size=0.01):
    random = np.random.default_rng(client)
    return {name: np.asarray(random.normal(0, size, shape), np.float32) for name, shape in SHAPES.items()}


async def start(api, **job):
    await api.open(0, clients=1, maxModelBytes=1 << 30, **job)
    await api.upload(0, body=encode(MODEL))
    await api.wait(0)


async def grids_of(api):
    model, metadata = decode(await api.get("/v1/models/latest"))
    return Grids.read(metadata, model)


async def rounded(api, arrays, client=0):
    update = encode_update(arrays, EXAMPLES[client], TrainingReport())
    return on_grids(update, MODEL, await grids_of(api), weight=EXAMPLES[client], seed=client)


async def run_round(api, number, changes, **job):
    """Return the record, the uploads, and the mean from which the strategy starts."""
    uploads = [await rounded(api, arrays, client) for client, arrays in enumerate(changes)]
    await api.open(number, clients=len(changes), **job)
    writer, means = api.service._writer, {}
    update = writer._step.algorithm.update

    def watched(state, totals):
        means.update(totals["update"] if "strategy" not in job else {})
        return update(state, totals)

    writer._step.algorithm.update = watched
    for client, upload in enumerate(uploads):
        status, answer, _ = await api.upload(number, client, b"".join(upload.blocks), examples=upload.examples)
        assert status == 200, answer
    return (await api.wait(number))["record"], uploads, means


@pytest.mark.costly
@pytest.mark.parametrize("settings", [{}, {"staging_bytes": 0}], ids=["memory", "disk"])
@pytest.mark.parametrize("kind", ["Int2", "Int8"])
async def test_from_round_2_on_all_clients_have_one_grid_and_their_weighted_mean_is_added(tmp_path, kind, settings):
    async with running(tmp_path, **settings) as api:
        await start(api, updateType=kind)
        for number, num_grids in ((1, 3), (2, 1)):
            record, uploads, mean = await run_round(api, number, [*map(change, range(3))], updateType=kind)
            assert len({arrays_of_file(upload)[UNITS].tobytes() for upload in uploads}) == num_grids
            spreads = sum(arrays_of_file(upload)[SPREADS] for upload in uploads)
            gains = {name: 1 + overlap / kept for name, (_, _, kept, overlap) in zip("ad", spreads, strict=True)}
            for name in SHAPES:
                sent = [arrays_of(upload, DType.F32)[name] for upload in uploads]
                expected = sum(weight * array for weight, array in zip(EXAMPLES, sent, strict=True)) / sum(EXAMPLES)
                gain = gains.get(name, 1)
                np.testing.assert_allclose(mean[name], gain * expected, rtol=1e-5, atol=1e-8)
            assert record["cut"]["share"] < 0.02


def arrays_of_file(update):
    return safetensors.numpy.load(b"".join(update.blocks))


@pytest.mark.costly
async def test_updates_that_grow_suddenly_keep_their_size_and_the_record_tells_the_cut(tmp_path):
    def constant(value):
        return {name: np.full(shape, value, np.float32) for name, shape in SHAPES.items()}

    async with running(tmp_path) as api:
        await start(api, updateType="Int2")
        await run_round(api, 1, [constant(0.001)] * 3, updateType="Int2")
        record, _, mean = await run_round(api, 2, [constant(1)] * 3, updateType="Int2")
        np.testing.assert_allclose(mean["d"], 1, rtol=1e-4)
        assert record["cut"]["share"] > 0.99
        record, _, mean = await run_round(api, 3, [constant(1)] * 3, updateType="Int2")
        assert record["cut"]["share"] == 0
        assert mean["d"].mean() == pytest.approx(1, rel=0.01)


@pytest.mark.parametrize(
    "job",
    [
        {"strategy": {"name": "Median"}},
        {"strategy": {"parameters": {"clipNorm": 1}}},
        {"privacy": NOISE, "weighting": "Uniform"},
    ],
    ids=["robust", "clipNorm", "noise"],
)
async def test_a_job_that_limits_each_client_lets_none_move_the_grid_of_another(tmp_path, job):
    async with running(tmp_path) as api:
        await start(api, updateType="Int2", **job)
        before = await grids_of(api)
        _, uploads, _ = await run_round(api, 1, [change(0), change(1), change(2, size=1e3)], updateType="Int2", **job)
        assert await grids_of(api) == before
        assert SPREADS not in arrays_of_file(uploads[0])
        assert np.abs(decode(await api.get("/v1/models/1"))[0]["d"]).max() < (3 if "privacy" in job else 0.05)


async def test_the_bound_on_the_norm_holds_after_rounding(tmp_path):
    job = {"strategy": {"parameters": {"clipNorm": 3.5}}, "updateType": "Int2"}
    assert 3 < np.linalg.norm(np.concatenate([array.ravel() for array in change(0).values()])) < 3.5
    async with running(tmp_path) as api:
        await start(api, **job)
        record, _, _ = await run_round(api, 1, [change(0)], **job)
    (judgement,) = record["judgements"]
    assert (judgement["verdict"], judgement["evidence"]["limit"]) == ("Clipped", 3.5)


@pytest.mark.parametrize(
    ("changes", "code", "text"),
    [
        ({UNITS: np.array([1.0, np.nan])}, "value-out-of-range", UNITS),
        ({UNITS: np.array([1.0, -1.0])}, "malformed-weights", "negative"),
        ({UNITS: np.array([1.0, 1e9])}, "value-out-of-range", "steps of 1e+09"),
        ({SPREADS: -np.ones((2, 4))}, "malformed-weights", "negative"),
        ({"b": np.full(5, np.inf, np.float32)}, "non-finite", "tensor 'b'"),
        ({LEVELS: np.zeros(8, np.int8)}, "wrong-shape", LEVELS),
    ],
)
async def test_an_invalid_update_is_refused_with_its_cause(api, changes, code, text):
    await start(api, updateType="Int2")
    body = safetensors.numpy.save(arrays_of_file(await rounded(api, change(0))) | changes)
    await api.open(1, clients=3, updateType="Int2")
    _, answer, _ = await api.upload(1, 0, body)
    assert answer["code"] == code
    assert text in answer["detail"]


async def test_a_job_whose_checkpoint_has_no_grids_takes_one_round_whole(api):
    await api.initialise(MODEL)
    await api.commit(1, [change(0)], updateType="Int8")
    assert (await grids_of(api)).units == {"a": 0, "d": 0}
