"""Queries within a round, models that grow and a site's cache, in one process."""

import numpy as np
import pytest

from fedjob_agent._checks.channels import channel_lines
from fedjob_client._program.service import load_job
from fedjob_client._training.site_cache import SiteCache
from fedjob_client.settings import Settings
from fedjob_client.testing import simulate
from fedjob_client.trainer import Update
from fedjob_protocol._steps.queries import MAX_ANSWER_VALUES, MAX_QUERIES
from fedjob_protocol.algorithms import Algorithm, AlgorithmError, Analysis, DisclosureError, Query, Sum, Traits
from fedjob_protocol.config import ClientConfig
from tests.support.cohorts import cohort, write_table
from tests.support.queries import Medians

VALUES = np.round(np.random.default_rng(0).normal(50, 20, (2, 61)), 3)
PAIR = (Query(2),)


def tables(*cuts):
    return [{"a": a, "b": b} for a, b in np.split(VALUES, cuts, axis=1)]


@pytest.mark.parametrize("cuts", [(), (20,), (15, 40)])
def test_medians_are_those_of_the_pooled_rows(cuts):
    end = simulate(Medians(["a", "b"]), tables(*cuts))
    assert end.state.arrays["medians"].tolist() == np.median(VALUES, axis=1).tolist()


def test_queries_imply_all_sites_and_false_is_absent():
    assert Traits(has_queries=True).needs_all_sites
    assert Traits(has_queries=False, grows_model=False) == Traits()


class Given(Analysis):
    traits = Traits(trains=False, stops_itself=True, has_queries=True)

    def __init__(self, queries=PAIR, answer=lambda query, site: [1, 2], result=lambda state: state):
        self.given, self.answering, self.result, self.totals = queries, answer, result, []

    def queries(self, state):
        for query in self.given:
            self.totals.append((yield query))
        return self.result(state)

    def answer(self, state, query, site):
        return self.answering(query, site)

    def ask(self, state):
        return {"one": Sum()}

    def contribute(self, state, site):
        return {"one": 1}

    def update(self, state, totals):
        return state.complete() if state.round == 2 else state

    def report(self, state):
        return []


@pytest.mark.parametrize(
    ("given", "message"),
    [
        ({"queries": [3]}, "queries yielded int; yield Query"),
        ({"queries": [Query(2.5)]}, "state each size as an integer"),
        ({"queries": [Query((2, 0))]}, r"shape \(2, 0\); ask for 1 to"),
        ({"queries": [Query(MAX_ANSWER_VALUES + 1)]}, "ask for 1 to"),
        ({"queries": [Query(2, {"x": [np.nan]})]}, "'x' is not finite"),
        ({"queries": [Query(2, {"x": ["a"]})]}, "give real numbers"),
        ({"queries": [Query(2, [1])]}, "must be a dict"),
        ({"queries": [Query(2, about="x" * 201)]}, "at most 200 characters"),
        ({"queries": [Query(2)] * (MAX_QUERIES + 1)}, "more than 1000 in one round"),
        ({"result": lambda state: None}, "queries returned NoneType; end it with return state"),
        ({"result": lambda state: 1 / 0}, "ZeroDivisionError"),
        ({"answer": lambda query, site: [1.0, 2.0]}, "list of float64; return int64"),
        ({"answer": lambda query, site: np.ones(2, bool)}, "of bool"),
        ({"answer": lambda query, site: np.ones(2, np.uint64)}, "of uint64"),
        ({"answer": lambda query, site: [1]}, r"another shape than \(2,\)"),
        ({"answer": lambda query, site: site.train()}, "may not be called for a query"),
    ],
)
def test_a_wrong_query_or_answer_is_refused(given, message):
    with pytest.raises(AlgorithmError, match=message):
        simulate(Given(**given), tables())


def test_the_trait_and_the_methods_have_to_agree():
    class Undeclared(Given):
        traits = Analysis.traits

    class Unanswered(Given):
        answer = Algorithm.answer

    with pytest.raises(AlgorithmError, match="declare the trait has_queries"):
        simulate(Undeclared(), tables())
    with pytest.raises(AlgorithmError, match="no method answer"):
        simulate(Unanswered(), tables())


def test_totals_wrap_around_and_leave_the_answers_alone():
    own = np.array([2**63 - 1, -3])
    algorithm = Given(answer=lambda query, site: own)
    simulate(algorithm, tables(30))
    assert [total.tolist() for total in algorithm.totals] == [[-2, -6]] * 2
    assert own.tolist() == [2**63 - 1, -3]


def test_no_query_is_answered_before_the_check_of_disclosure():
    class Refusing(Given):
        def check_disclosure(self, state, site):
            raise DisclosureError("too few")

    algorithm = Refusing()
    with pytest.raises(DisclosureError, match="too few"):
        simulate(algorithm, tables())
    assert not algorithm.totals


def test_each_site_keeps_its_own_cache_across_queries_and_rounds():
    def count(query, site):
        site.cache["calls"] = site.cache.get("calls", 0) + 1
        return site.cache["calls"]

    algorithm = Given([Query(())] * 2, count)
    simulate(algorithm, tables(30))
    assert algorithm.totals == [2, 4, 6, 8]


def test_another_preparation_empties_the_cache():
    first, second = (simulate(Given(), sites).state.preparation for sites in (tables(), [{"c": VALUES[0]}]))
    cache = SiteCache()
    cache.values(first)["x"] = 1
    assert cache.values(first.model_copy()) == {"x": 1}
    assert cache.values(second) == {}


class Empty:
    num_examples = 1

    def init(self, seed):
        return {"narrow": np.zeros((0, 2), np.float32), "wide": np.zeros(1)}

    def train(self, params, config):
        return Update(params=params, num_examples=1)


class Growing(Algorithm):
    traits = Traits(grows_model=True)

    def ask(self, state):
        return {"one": Sum()}

    def contribute(self, state, site):
        return {"one": 1}

    def update(self, state, totals):
        narrow = np.vstack([state.model["narrow"], [state.round, 0.1]])
        return state.replace(model={"narrow": narrow, "wide": np.append(state.model["wide"], 0.1)})


def test_a_model_grows_and_keeps_its_types():
    model = simulate(Growing(), [Empty()], rounds=2).state.model
    assert model["narrow"].dtype == np.float32
    assert model["narrow"].tolist() == np.float32([[1, 0.1], [2, 0.1]]).tolist()
    assert model["wide"].tolist() == [0, 0.1, 0.1]


def test_a_model_grows_only_with_the_trait_and_gets_no_other_names():
    class Fixed(Growing):
        traits = Traits()

    class Renaming(Growing):
        def update(self, state, totals):
            return state.replace(model={**state.model, "more": np.ones(1)})

    for algorithm in (Fixed(), Renaming()):
        with pytest.raises(AlgorithmError, match="other tensors than the model has"):
            simulate(algorithm, [Empty()], rounds=1)


def test_a_site_can_list_the_queries_of_its_first_round(tmp_path):
    data = {"name": "table", "path": str(write_table(tmp_path / "a.csv", cohort(0)))}
    algorithm = {"name": "tests.support.queries:Medians", "parameters": {"columns": ["age"]}, "traits": Medians.traits}
    config = ClientConfig(job_uid="j", job_name="j", name="a", model={"name": "none"}, data=data, algorithm=algorithm)
    lines = [*channel_lines(config, load_job(config, Settings()).trainer)]
    assert "    values up to each edge (7 in round 1 with this site alone, of at most 17 integers)" in lines
