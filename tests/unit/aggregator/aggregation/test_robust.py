"""Robust rules against NumPy reference implementations of their papers, and their spool and evidence."""

from contextlib import suppress
from importlib.metadata import EntryPoint
from pathlib import Path

import numpy as np
import pytest
from hypothesis import given
from hypothesis import strategies as st
from hypothesis.extra import numpy as hnp

from fedjob_aggregator._aggregation.spooling import Spool
from fedjob_aggregator._aggregation.strategy_loader import load
from fedjob_protocol._codes.errors import Refusal
from fedjob_protocol._numerics.tensors import TensorSchema, decode, encode
from fedjob_protocol.aggregator_api import StrategySettings, Verdict
from fedjob_protocol.strategies._krum import Krum
from fedjob_protocol.strategies._trimmed_mean import Median, TrimmedMean
from fedjob_protocol.strategies.strategy import Finding, MeanStrategy, RobustStrategy, Selection
from tests.unit.aggregator.harness import full, running

CLIENTS = 7
FLIPPED = (1, 4)
MODEL = {"a": np.linspace(-1, 1, 6, dtype=np.float32).reshape(2, 3), "b": np.array([0.5, -0.25])}
STRATEGIES = {
    "Median": {},
    "TrimmedMean": {"trimFraction": 0.2},
    "Krum": {"byzantine": 2},
    "MultiKrum": {"byzantine": 2},
    "MultiKrum, three": {"byzantine": 2, "select": 3},
}


def deltas(round_number=1, *, clients=CLIENTS, flipped=FLIPPED, scale=0.1):
    """Return updates that differ only by noise, with the sign flipped for some clients."""
    source = np.random.default_rng(round_number)
    common = {name: source.normal(0.0, 1.0, value.shape) for name, value in MODEL.items()}
    return [
        {
            name: (
                (-1.0 if client in flipped else 1.0) * (common[name] + source.normal(0.0, scale, common[name].shape))
            ).astype(np.float32)
            for name in MODEL
        }
        for client in range(clients)
    ]


def flat(update):
    return np.concatenate([update[name].reshape(-1).astype(np.float64) for name in sorted(update)])


def reference(name, given, updates):
    """Return the reference delta: Yin et al. 2018, Definitions 1 and 2; Blanchard et al. 2017."""
    rows = np.array([flat(update) for update in updates])
    n = len(rows)
    if name == "Median":
        ordered = np.sort(rows, axis=0)
        return (ordered[(n - 1) // 2] + ordered[n // 2]) / 2, []
    if name == "TrimmedMean":
        cut = int(np.ceil(given["trimFraction"] * n))
        return np.array([np.mean(sorted(column)[cut : n - cut]) for column in rows.T]), []
    f = given["byzantine"]
    scores = []
    for i in range(n):
        distances = sorted(float(((rows[i] - rows[j]) ** 2).sum()) for j in range(n) if j != i)
        scores.append(sum(distances[: n - f - 2]))
    most = 1 if name == "Krum" else given.get("select", n - f)
    best = sorted(range(n), key=lambda i: (scores[i], i))[:most]
    return rows[best].mean(axis=0), [i for i in range(n) if i not in best]


async def commit(api, updates, **options):
    """Run round 1 with these updates, using different example counts."""
    counts = [10**client for client in range(len(updates))]
    return await api.commit(1, updates, examples=counts, minReports=len(updates), **options)


async def train(folder, strategy, updates, *, settings=None, **options):
    """Run one round; return its record and the model delta."""
    async with running(folder, **(settings or {})) as api:
        await api.initialise(MODEL)
        record = (await commit(api, updates, strategy=strategy, **options))["record"]
        arrays = decode(await api.get("/v1/models/latest"))[0]
        assert await unlinked_files(api) == []
        return record, flat({name: arrays[name].astype(np.float64) - MODEL[name] for name in MODEL})


async def unlinked_files(api):
    """Return the unlinked files that the aggregator has open in its folder, once its writer is idle."""

    def listed():
        found, folder = [], str(api.service.store.folder)
        for link in Path("/proc/self/fd").iterdir():
            with suppress(FileNotFoundError):  # the descriptor of this listing
                found.append(str(link.readlink()))
        return [target for target in found if target.startswith(folder) and "(deleted)" in target]

    return await api.service._writer.perform(listed)


def strategy(name):
    return {"name": name.partition(",")[0], "parameters": STRATEGIES[name]}


@pytest.mark.costly
@pytest.mark.parametrize("clients", [CLIENTS, 8])
@pytest.mark.parametrize("name", STRATEGIES)
async def test_the_model_matches_the_paper_and_rejected_clients_are_listed(name, clients, tmp_path):
    updates = deltas(clients=clients)
    record, change = await train(tmp_path, strategy(name), updates)
    expected, rejected = reference(name.partition(",")[0], STRATEGIES[name], updates)
    assert change == pytest.approx(expected, abs=1e-5)
    named = {item["client"]: item for item in record["judgements"] if item["verdict"] == "Rejected"}
    assert sorted(named) == rejected
    for item in named.values():
        assert item["evidence"]["score"] >= item["evidence"]["limit"]
    assert [item["client"] for item in record["contributors"]] == list(range(clients))
    outliers = [item for item in record["judgements"] if item["verdict"] == "Outlier"]
    assert tuple(item["client"] for item in outliers) == (FLIPPED if name in ("Median", "TrimmedMean") else ())
    assert all(item["evidence"]["distance"] > item["evidence"]["limit"] > 0 for item in outliers)


@pytest.mark.costly
@pytest.mark.parametrize("name", STRATEGIES)
async def test_the_order_of_arrival_does_not_matter(name, tmp_path):
    updates = deltas()
    baseline, _ = await train(tmp_path / "baseline", strategy(name), updates)
    again, _ = await train(tmp_path / "again", strategy(name), updates, order=(6, 2, 0, 5, 1, 4, 3))
    assert (again["digest"], again["judgements"]) == (baseline["digest"], baseline["judgements"])


async def test_ties_are_broken_by_client_index(tmp_path):
    record, _ = await train(tmp_path, strategy("Krum"), [deltas(clients=1, flipped=())[0]] * CLIENTS)
    assert [item["client"] for item in record["judgements"]] == [1, 2, 3, 4, 5, 6]


async def test_a_killed_aggregator_repeats_the_round_with_the_same_result(tmp_path):
    updates = deltas()
    baseline, _ = await train(tmp_path / "baseline", strategy("MultiKrum"), updates)
    folder = tmp_path / "killed"
    async with running(folder, boot_id="first") as api:
        await api.initialise(MODEL)
        await api.open(1, strategy=strategy("MultiKrum"), clients=CLIENTS, minReports=CLIENTS)
        for client in (6, 0, 3):
            await api.upload(1, client, encode(updates[client]))
        assert await unlinked_files(api)
    assert sorted(path.name for path in (folder / "checkpoints").iterdir()) == ["round-000000.safetensors"]
    async with running(folder, boot_id="second") as api:
        again = (await commit(api, updates, strategy=strategy("MultiKrum"), attempt=2))["record"]
    assert again["digest"] == baseline["digest"]


async def test_an_abandoned_attempt_frees_its_disk_space(api, tmp_path):
    await api.initialise(MODEL)
    await api.open(1, strategy=strategy("Median"), clients=2, minReports=2)
    await api.upload(1, 0, encode(deltas()[0]))
    assert len(await unlinked_files(api)) == 1
    report = {"jobUid": "job-uid", "term": 1, "attempt": 1, "bootId": "boot", "message": "gone"}
    await api.call("PUT", "/v1/rounds/1/failures/1", json=report | {"reason": "ClientLost"})
    assert (await api.wait(1))["state"] == "Abandoned"
    assert await unlinked_files(api) == []


async def test_a_full_spool_disk_ends_the_attempt_with_a_reason(api, monkeypatch):
    await api.initialise(MODEL)
    await api.open(1, strategy=strategy("Median"), clients=2)
    with monkeypatch.context() as patched:
        patched.setattr("fedjob_aggregator._aggregation.spooling.write_all", full)
        status, answer, _ = await api.upload(1, 0, encode(deltas()[0]))
    assert (status, answer["code"]) == (503, "unavailable")
    view = await api.wait(1)
    assert view["state"] == "Abandoned"
    assert "No space left" in view["storage"]["message"]
    assert (await commit(api, deltas(), strategy=strategy("Median"), attempt=2))["record"]["attempt"] == 2


@pytest.mark.costly
@pytest.mark.parametrize("name", STRATEGIES)
async def test_little_memory_gives_the_same_model(name, tmp_path, monkeypatch):
    updates = deltas()
    baseline, change = await train(tmp_path / "baseline", strategy(name), updates)
    monkeypatch.setattr("fedjob_aggregator._aggregation.spooling.VALUES_IN_MEMORY", 3 * CLIENTS)
    again, blockwise = await train(tmp_path / "again", strategy(name), updates)
    assert blockwise == pytest.approx(change, abs=1e-12)
    assert [item["client"] for item in again["judgements"]] == [item["client"] for item in baseline["judgements"]]


def test_the_working_set_is_bounded_for_any_number_of_updates(tmp_path):
    updates = Spool(tmp_path, TensorSchema.of_arrays(MODEL))
    for updates.clients in (range(1), range(10), range(1000), range(10_000)):
        assert 0 < updates.block_elements * len(updates.clients) <= 1 << 21
    updates.stop()


@pytest.mark.costly
@given(
    hnp.arrays(np.float32, st.tuples(st.integers(1, 9), st.just(4)), elements=st.floats(-100, 100, width=32)),
    st.sampled_from([Median(), TrimmedMean(trim_fraction=0.0), TrimmedMean(trim_fraction=0.3)]),
    st.randoms(use_true_random=False),
)
def test_elementwise_rules_ignore_which_client_sent_a_value(values, rule, random):
    shuffled = values[random.sample(range(len(values)), len(values))]
    combined = rule.combine(values)
    assert rule.combine(shuffled).tobytes() == combined.tobytes()
    assert (values.min(axis=0) <= combined + 1e-9).all()
    assert (combined <= values.max(axis=0) + 1e-9).all()


@given(st.integers(1, 4), st.lists(st.floats(-(2.0**100), 2.0**100, width=32), min_size=1, max_size=4), st.data())
def test_outliers_within_the_trim_count_keep_the_result_in_the_honest_range(cut, wrong, data):
    """Yin et al. 2018: each remaining value lies between two honest values."""
    wrong = wrong[:cut]
    count = data.draw(st.integers(2 * cut + 1, 12))
    right = data.draw(st.lists(st.floats(-1, 1, width=32), min_size=count - len(wrong), max_size=count - len(wrong)))
    values = np.array([*right, *wrong], np.float32)[:, None]
    rule = TrimmedMean(trim_fraction=cut / count)
    assert rule.trimmed(count) == cut
    for combined in (rule.combine(values), Median().combine(values)):
        assert min(right) - 1e-9 <= combined[0] <= max(right) + 1e-9


# Norm clipping


def clipped(folder, limit, updates, **options):
    return train(folder, {"name": "FedAvg", "parameters": {"clipNorm": limit}}, updates, **options)


async def test_a_long_update_is_scaled_down_to_the_limit_and_named(tmp_path):
    updates = deltas(clients=3, flipped=())
    updates[1] = {name: 50 * value for name, value in updates[1].items()}
    norms = [np.linalg.norm(flat(update)) for update in updates]
    limit = 1.01 * max(norms[0], norms[2])
    record, change = await clipped(tmp_path, limit, updates)
    rows = [flat(update) * min(1.0, limit / norm) for update, norm in zip(updates, norms, strict=True)]
    weights = [1, 10, 100]
    assert change == pytest.approx(np.average(rows, axis=0, weights=weights), abs=1e-5)
    (judgement,) = record["judgements"]
    assert (judgement["client"], judgement["verdict"]) == (1, "Clipped")
    assert judgement["evidence"] == pytest.approx({"norm": norms[1], "limit": limit})


async def test_the_norm_has_the_same_bits_in_any_order_of_tensors_and_wherever_it_is_staged(tmp_path, monkeypatch):
    """Otherwise the same updates could produce a different digest."""
    monkeypatch.setattr("fedjob_aggregator._uploads.reception.SMALL_BODY_BYTES", 0)
    monkeypatch.setattr("fedjob_aggregator._http.server.SMALL_BODY_BYTES", 0)
    updates = deltas(clients=3, flipped=())
    baseline, _ = await clipped(tmp_path / "baseline", 0.5, updates)
    disk, _ = await clipped(tmp_path / "disk", 0.5, updates, settings={"staging_bytes": 0})
    assert disk["digest"] == baseline["digest"]
    assert len(baseline["judgements"]) == 3


async def test_clipping_works_with_a_server_optimizer(tmp_path):
    record, _ = await train(tmp_path, {"name": "FedAdam", "parameters": {"clipNorm": 0.25}}, deltas(clients=3))
    assert [item["verdict"] for item in record["judgements"]] == ["Clipped"] * 3


# Strategies of a package


class Broken(RobustStrategy):
    """A strategy with one faulty method."""

    def __init__(self, parameters):
        self.how = parameters.get("how")
        if self.how == "refuses":
            raise ValueError("how: must not be 'refuses'")
        if self.how == "crashes":
            raise ZeroDivisionError("of its own")

    def select(self, updates):
        if self.how == "selects nothing":
            return Selection(kept=())
        if self.how == "returns nothing":
            return None
        return super().select(updates)

    def combine(self, values):
        if self.how == "fails":
            raise KeyError("lost")
        if self.how == "has no shape":
            return values.sum()
        return values.mean(axis=0).astype(np.float32 if self.how == "is narrow" else np.float64)


class Nothing:
    """A class that is not a strategy."""

    def __init__(self, parameters):
        pass


class Hoarder(MeanStrategy):
    """A strategy whose state is too large or has an invalid name."""

    def __init__(self, parameters):
        self._state = dict.fromkeys(parameters["names"], 0.0)

    @property
    def initial_state(self):
        return self._state

    def advance(self, name, before, mean):
        return mean

    def change(self, mean, state):
        return mean


class Unfinished(RobustStrategy):
    """A strategy with missing methods."""

    def __init__(self, parameters):
        pass


OFFERED = {
    kind.__name__: EntryPoint(kind.__name__, f"{__name__}:{kind.__name__}", "fedjob.strategies")
    for kind in (Broken, Nothing, Hoarder, Unfinished)
}


@pytest.fixture(autouse=True)
def _offered(monkeypatch):
    monkeypatch.setattr("fedjob_protocol._steps.loading.offered", lambda: OFFERED)


@pytest.mark.parametrize(
    ("name", "parameters", "message"),
    [
        ("Broken", {"how": "refuses"}, "strategy Broken: how: must not be 'refuses'"),
        ("Broken", {"how": "crashes"}, "cannot be created: ZeroDivisionError: of its own"),
        ("Nothing", {}, "Nothing is neither a MeanStrategy nor a RobustStrategy"),
        ("Unfinished", {}, "cannot be created: TypeError: Can't instantiate abstract class Unfinished"),
        ("Hoarder", {"names": [f"array{number}" for number in range(9)]}, "9 arrays in its state, the limit is 8"),
        ("Hoarder", {"names": ["../up"]}, "'../up' in its state is not a valid name"),
        ("Missing", {}, "strategy 'Missing' is not known here; available: Boosting, Broken, FedAdagrad"),
    ],
)
def test_a_strategy_that_cannot_be_created_is_rejected_by_name(name, parameters, message):
    with pytest.raises(Refusal) as caught:
        load(StrategySettings(name=name, parameters=parameters))
    assert message in caught.value.detail


def test_a_package_cannot_override_a_built_in_strategy(monkeypatch):
    monkeypatch.setitem(OFFERED, "Krum", OFFERED["Broken"])
    assert type(load(StrategySettings(name="Krum", parameters={"byzantine": 0}))) is Krum


@pytest.mark.parametrize(
    ("how", "message"),
    [
        ("selects nothing", "Broken selected [] of 2 updates"),
        ("returns nothing", "strategy Broken raised AttributeError"),
        ("has no shape", "Broken returned float32"),
        ("fails", "strategy Broken raised KeyError: 'lost'"),
        ("is narrow", "Broken returned float32 of shape (2,), not 2 float64 values"),
    ],
)
async def test_a_strategy_that_breaks_its_contract_harms_no_model_and_is_reported(how, message, tmp_path):
    async with running(tmp_path) as api:
        await api.initialise(MODEL)
        await api.open(1, strategy={"name": "Broken", "parameters": {"how": how}}, clients=2, minReports=2)
        for client in range(2):
            await api.upload(1, client, encode(deltas()[client]))
        view = await api.wait(1)
        assert view["state"] == "Abandoned"
        assert [item["reason"] for item in view["failed"]] == ["StrategyFailed"] * 2
        assert message in view["failed"][0]["message"]
        assert await unlinked_files(api) == []
        assert sorted(path.name for path in (tmp_path / "checkpoints").iterdir()) == ["round-000000.safetensors"]
        assert (await api.get("/v1/state"))["committed"]["round"] == 0


async def test_a_strategy_that_assigns_to_its_state_fails_instead_of_losing_the_value(tmp_path, monkeypatch):
    class Forgetful(Hoarder):
        def change(self, mean, state):
            state["average"] = mean
            return mean

    monkeypatch.setattr(EntryPoint, "load", lambda _: Forgetful)
    async with running(tmp_path) as api:
        await api.initialise(MODEL)
        await api.open(1, strategy={"name": "Hoarder", "parameters": {"names": []}}, clients=1)
        await api.upload(1, 0, encode(deltas()[0]))
        view = await api.wait(1)
        assert view["state"] == "Abandoned"
        assert "strategy Forgetful raised TypeError" in view["failed"][0]["message"]


async def test_judgements_of_unknown_updates_end_the_attempt(tmp_path, monkeypatch):
    class Odd(Broken):
        def review(self, distances):
            return {len(distances): Finding(verdict=Verdict.OUTLIER, evidence={})}

    monkeypatch.setattr(EntryPoint, "load", lambda _: Odd)
    async with running(tmp_path) as api:
        await api.initialise(MODEL)
        await api.open(1, strategy={"name": "Broken"}, clients=1)
        await api.upload(1, 0, encode(deltas()[0]))
        view = await api.wait(1)
    assert view["state"] == "Abandoned"
    assert "strategy Odd raised IndexError" in view["failed"][0]["message"]


async def test_non_finite_evidence_is_omitted(tmp_path, monkeypatch):
    class Odd(Broken):
        def select(self, updates):
            finding = Finding(verdict=Verdict.REJECTED, evidence={"score": float("nan"), "limit": 1.0})
            return Selection(kept=(0,), findings={1: finding})

    monkeypatch.setattr(EntryPoint, "load", lambda _: Odd)
    record, _ = await train(tmp_path, {"name": "Broken"}, deltas(clients=2, flipped=()))
    assert record["judgements"] == [{"client": 1, "verdict": "Rejected", "evidence": {"limit": 1.0}}]
