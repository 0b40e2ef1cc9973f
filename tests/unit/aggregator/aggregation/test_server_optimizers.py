"""Server optimizers against NumPy reference implementations of their papers, and their state on disk."""

import json
import shutil

import numpy as np
import pytest
import safetensors.numpy

from fedjob_aggregator._storage.checkpoints import CheckpointStore
from fedjob_protocol._numerics.tensors import decode
from fedjob_protocol._steps.lazy_arrays import BLOCK_ELEMENTS
from fedjob_protocol.aggregator_api import BASE_KEY, PARENT_KEY
from tests.unit.aggregator.harness import running

ROUNDS = 5
MODEL = {
    "a": np.linspace(-1, 1, 6, dtype=np.float32).reshape(2, 3),
    "b": np.array([0.5, -0.25]),
    "c": np.float32(3.0).reshape(()),
}
EXAMPLES = (10, 30, 5)
STRATEGIES = {
    "FedAvg": {},
    "FedProx": {"mu": 0.1},
    "FedAvgM": {"serverLearningRate": 0.7, "momentum": 0.8},
    "FedAdam": {"serverLearningRate": 0.05, "beta1": 0.9, "beta2": 0.95, "tau": 0.01},
    "FedYogi": {"serverLearningRate": 0.05, "beta1": 0.8, "beta2": 0.9, "tau": 0.01},
    "FedAdagrad": {"serverLearningRate": 0.1, "beta1": 0.3, "tau": 0.01},
}
CASES = [
    *(pytest.param(name, given, id=name) for name, given in STRATEGIES.items()),
    pytest.param("FedAvgM", STRATEGIES["FedAvgM"] | {"nesterov": True}, id="Nesterov"),
]


def deltas(round_number, model=MODEL):
    """Return the updates of three clients for a round."""
    source = np.random.default_rng(round_number)
    return [
        {name: source.normal(0.02, 0.1, value.shape).astype(np.float32) for name, value in model.items()}
        for _ in EXAMPLES
    ]


def reference(name, given, model, rounds):
    """Return the reference final model: Reddi et al. 2021, Algorithm 2; Hsu et al. 2019, FedAvgM."""
    x = {key: np.asarray(value, np.float64) for key, value in model.items()}
    m = {key: np.zeros_like(value) for key, value in x.items()}
    v = {key: np.full_like(value, given.get("tau", 0) ** 2) for key, value in x.items()}
    for t in range(1, rounds + 1):
        updates = deltas(t, model)
        for key in model:
            weighted = sum(n * update[key].astype(np.float64) for n, update in zip(EXAMPLES, updates, strict=True))
            delta = weighted / sum(EXAMPLES)
            if name in ("FedAvg", "FedProx"):
                x[key] = x[key] + delta
                continue
            eta = given["serverLearningRate"]
            if name == "FedAvgM":
                m[key] = given["momentum"] * m[key] + delta
                x[key] = x[key] + eta * (delta + given["momentum"] * m[key] if given.get("nesterov") else m[key])
                continue
            m[key] = given["beta1"] * m[key] + (1 - given["beta1"]) * delta
            if name == "FedAdagrad":
                v[key] = v[key] + delta**2
            elif name == "FedYogi":
                v[key] = v[key] - (1 - given["beta2"]) * delta**2 * np.sign(v[key] - delta**2)
            else:
                v[key] = given["beta2"] * v[key] + (1 - given["beta2"]) * delta**2
            x[key] = x[key] + eta * m[key] / (np.sqrt(v[key]) + given["tau"])
    return x


async def do_round(api, number, strategy, *, updates=None, **options):
    """Run a round and return its record."""
    updates = updates or deltas(number)
    return (await api.commit(number, updates, examples=EXAMPLES, strategy=strategy, **options))["record"]


async def train(folder, strategy, rounds, *, first=1, boot_id="boot", order=(0, 1, 2)):
    """Run an aggregator for some rounds; return their records and the model."""
    async with running(folder, boot_id=boot_id) as api:
        if first == 1:
            await api.initialise(MODEL)
        records = [await do_round(api, number, strategy, order=order) for number in range(first, rounds + 1)]
        arrays, _ = decode(await api.get("/v1/models/latest"))
        return records, {name: array.copy() for name, array in arrays.items()}


@pytest.mark.costly
@pytest.mark.parametrize(("name", "given"), CASES)
async def test_the_model_matches_the_paper(name, given, tmp_path):
    records, model = await train(tmp_path, {"name": name, "parameters": given}, ROUNDS)
    expected = reference(name, given, MODEL, ROUNDS)
    for key, value in expected.items():
        assert model[key].dtype == MODEL[key].dtype
        assert model[key] == pytest.approx(value, abs=1e-5)
    assert len({record["digest"] for record in records}) == ROUNDS


@pytest.mark.costly
@pytest.mark.parametrize(("name", "given"), CASES)
async def test_the_optimizer_resumes_after_a_restart_in_any_arrival_order(name, given, tmp_path):
    strategy = {"name": name, "parameters": given}
    baseline, _ = await train(tmp_path / "baseline", strategy, ROUNDS)
    await train(tmp_path / "stopped", strategy, 2, order=(2, 0, 1))
    again, _ = await train(tmp_path / "stopped", strategy, ROUNDS, first=3, boot_id="another", order=(1, 2, 0))
    assert [record["digest"] for record in again] == [record["digest"] for record in baseline[2:]]


async def test_the_state_is_a_file_whose_digest_the_checkpoint_holds(tmp_path):
    await train(tmp_path, {"name": "FedAdam"}, 3)
    names = sorted(path.name for path in (tmp_path / "checkpoints").iterdir())
    assert names == [
        "round-000002.safetensors",
        "round-000002.state.safetensors",
        "round-000003.safetensors",
        "round-000003.state.safetensors",
    ]
    state = safetensors.numpy.load_file(tmp_path / "checkpoints/round-000003.state.safetensors")
    assert {name: array.shape for name, array in state.items()} == {"momentum": (9,), "squares": (9,)}
    _, metadata = decode((tmp_path / "checkpoints/round-000003.safetensors").read_bytes())
    content = (tmp_path / "checkpoints/round-000003.state.safetensors").read_bytes()
    assert metadata["fedjob.stateBytes"] == str(len(content))


@pytest.mark.parametrize("damage", ["changed", "missing"])
async def test_a_state_that_is_damaged_is_never_used(damage, tmp_path):
    await train(tmp_path, {"name": "FedAdam"}, 2)
    file = tmp_path / "checkpoints/round-000002.state.safetensors"
    if damage == "missing":
        file.unlink()
    else:
        file.write_bytes(file.read_bytes()[:-1] + b"\x7f")
    async with running(tmp_path) as api:
        status, problem, _ = await api.open(3, strategy={"name": "FedAdam"})
    assert (status, problem["code"]) == (409, "wrong-base")
    assert "strategy's state" in problem["detail"]


async def test_a_damaged_state_of_the_previous_model_drops_only_that_model(tmp_path):
    await train(tmp_path, {"name": "FedAdam"}, 2)
    (tmp_path / "checkpoints/round-000001.state.safetensors").unlink()
    store = CheckpointStore(tmp_path)
    assert (store.find("1"), store.find("2").round) == (None, 2)
    store.close()


async def test_a_round_that_starts_from_the_best_model_starts_from_its_state_and_chains_to_the_last_one(api):
    strategy = {"name": "FedAdam", "parameters": STRATEGIES["FedAdam"]}
    await api.initialise(MODEL)
    records = [None]
    for number in range(1, 5):
        base = {"round": 1, "digest": records[1]["digest"]} if number == 4 else await api.base()
        updates = deltas(2 if number == 4 else number)
        record = await do_round(api, number, strategy, updates=updates, expectsEvaluation=True, base=base)
        records.append(record)
        body = {"jobUid": "job-uid", "term": 1, "digest": record["digest"], "best": number == 1}
        await api.call("PUT", f"/v1/rounds/{number}/evaluation", json=body)
    assert (records[4]["parent"], records[4]["base"]) == (records[3]["digest"], base)
    model, metadata = decode(await api.get("/v1/models/4"))
    assert (metadata[PARENT_KEY], metadata[BASE_KEY]) == (records[3]["digest"], records[1]["digest"])
    for key, value in reference("FedAdam", strategy["parameters"], MODEL, 2).items():
        assert model[key] == pytest.approx(value, abs=1e-5)
    after = await do_round(api, 5, strategy)
    assert (after["parent"], after["base"]) == (records[4]["digest"], None)


async def test_blockwise_processing_of_large_models_gives_the_same_result(api):
    model = {"w": np.zeros(2 * BLOCK_ELEMENTS + 17, np.float32), "x": np.zeros(3)}
    given = STRATEGIES["FedAdam"]
    await api.initialise(model)
    for number in (1, 2):
        await do_round(api, number, {"name": "FedAdam", "parameters": given}, updates=deltas(number, model))
    arrays, _ = decode(await api.get("/v1/models/latest"))
    expected = reference("FedAdam", given, model, 2)
    assert np.abs(arrays["w"] - expected["w"]).max() < 1e-5
    assert np.abs(arrays["x"] - expected["x"]).max() < 1e-9


@pytest.mark.parametrize(
    ("strategy", "message"),
    [
        ({"name": "FedAvg", "parameters": {"tau": 1}}, "strategy FedAvg: tau: Extra inputs"),
        ({"name": "Krum", "parameters": {"byzantine": 1}}, "needs at least 5 updates, minReports is 1"),
    ],
)
async def test_an_invalid_strategy_is_rejected_when_the_round_opens(strategy, message, api):
    await api.initialise(MODEL)
    status, answer, _ = await api.open(1, strategy=strategy)
    assert (status, answer["code"]) == (422, "bad-request")
    assert message in answer["detail"]


async def test_an_attempt_that_was_killed_after_its_state_was_written_leaves_nothing(tmp_path):
    """A state without its checkpoint is ignored and removed at startup."""
    await train(tmp_path, {"name": "FedAdam"}, 2)
    checkpoints = tmp_path / "checkpoints"
    shutil.copy(checkpoints / "round-000002.state.safetensors", checkpoints / "round-000003.state.safetensors")
    (checkpoints / "round-000003.state.safetensors.tmp").write_bytes(b"half")
    store = CheckpointStore(tmp_path)
    store.close()
    assert not list(checkpoints.glob("round-000003*"))
    assert json.loads((tmp_path / "manifest.json").read_bytes())["committed"]["round"] == 2
