"""Algorithms with their own channels and state, through the aggregator's HTTP API."""

import numpy as np
import pytest

from fedjob_protocol._numerics.tensors import decode, encode
from fedjob_protocol.algorithms import Algorithm, AlgorithmError, Each, Mean, Sum, Text, Traits
from fedjob_protocol.strategies.strategy import MeanStrategy
from tests.unit.aggregator.harness import MODEL, delta, running


class Collector(Algorithm):
    traits = Traits(reads_each_site=True, keeps_memory=True)

    def __init__(self, size=2):
        self.size = size

    def ask(self, state):
        return {"mean": Mean(self.size), "sum": Sum(), "own": Each()}

    def contribute(self, state, site):
        raise NotImplementedError

    def update(self, state, totals):
        sums = [*state.arrays.get("sums", ()), totals["sum"]]
        state = state.with_arrays(sums=sums, mean=totals["mean"], own=list(totals["own"].values()))
        return state.replace(notes={"rounds": state.notes.get("rounds", "") + str(state.round)})

    def report(self, state):
        return [Text(title="Rounds", text=state.notes["rounds"])]


def answers(size=2):
    rows = enumerate((1e20, 0.1, -1e20))
    return [{"mean": np.full(size, at, np.float32), "sum": np.array(x), "own": np.array(7.0 + at)} for at, x in rows]


@pytest.fixture
def use(monkeypatch):
    return lambda algorithm: monkeypatch.setattr(
        "fedjob_aggregator._service.rounds.load_for_round", lambda *_, **__: algorithm
    )


@pytest.mark.parametrize("size", [1, 300_001])
async def test_three_kinds_of_channels_and_a_state_that_grows_across_a_restart(tmp_path, use, size):
    use(Collector(size))
    async with running(tmp_path) as api:
        await api.initialise()
        await api.commit(1, answers(size))
    async with running(tmp_path) as api:
        view = await api.commit(2, answers(size)[:2], order=(1, 0), examples=(10, 30))
        state, _ = decode(await api.get("/v1/models/2/state"))
    assert state["sums"].tolist() == [0.1, 1e20]
    assert set(state["mean"]) == {0.75}
    assert state["own"].tolist() == [7, 8]
    assert state["fedjob.counted"].tolist() == [2, 2, 1]
    assert view["record"]["results"] == [{"kind": "Text", "title": "Rounds", "text": "12"}]


@pytest.mark.parametrize(
    ("change", "code"),
    [
        ({"sum": np.array(np.nan)}, "value-out-of-range"),
        ({"mean": np.array([0, np.inf], np.float32)}, "non-finite"),
        ({"mean": np.zeros(2)}, "wrong-dtype"),
        ({"more": np.zeros(2)}, "wrong-names"),
    ],
)
async def test_an_answer_to_another_question_is_refused(tmp_path, use, change, code):
    use(Collector())
    async with running(tmp_path) as api:
        await api.initialise()
        await api.open(1)
        _, problem, _ = await api.upload(1, body=encode(answers()[0] | change))
    assert problem["code"].startswith(code)


def refuse(*_):
    raise AlgorithmError("too few events")


@pytest.mark.parametrize(
    ("update", "message"),
    [
        (refuse, "too few events"),
        (lambda *_: None, "return a State"),
        (lambda state, _: state.replace(model={"bias": np.zeros(3)}), "other tensors than the model has"),
        (lambda state, _: state.with_arrays(x=np.nan), "'x' is not finite"),
        (lambda state, _: state.with_arrays(x=["a"]), "give real numbers"),
        (lambda state, _: state.replace(notes={"x": 1}), "notes must be strings"),
        (lambda state, _: state.model["bias"].fill(1), "read-only"),
    ],
)
async def test_a_wrong_update_commits_nothing_and_says_why(tmp_path, use, update, message):
    algorithm = Collector()
    algorithm.update, algorithm.report = update, lambda _: ()
    use(algorithm)
    async with running(tmp_path) as api:
        await api.initialise()
        assert message in (await api.commit(1, answers()))["failed"][0]["message"]
        assert (await api.base())["round"] == 0


async def test_the_state_of_a_server_optimizer_stays_at_the_aggregator(tmp_path):
    async with running(tmp_path) as api:
        await api.initialise()
        await api.commit(1, [delta()], strategy={"name": "FedAdam"})
        assert (await api.get("/v1/models/1/state"))["code"] == "not-found"


async def test_a_strategy_sees_the_names_of_tensors(tmp_path, use):
    class OnlyBias(MeanStrategy):
        def change(self, mean, state):
            return mean

        def change_of(self, tensor, mean, state):
            return mean * (tensor == "bias")

    use(OnlyBias())
    async with running(tmp_path) as api:
        await api.initialise()
        await api.commit(1, [delta()])
        model, _ = decode(await api.get("/v1/models/1"))
    assert model["bias"].tolist() == [1, 1, 1]
    assert (model["weight"] == MODEL["weight"]).all()
