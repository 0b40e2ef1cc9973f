"""What an algorithm may do at a site, and the memory that it keeps there."""

from types import SimpleNamespace

import numpy as np
import pytest

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.site import ClientSite
from fedjob_client.errors import ClientError, RefusedError, public_message
from fedjob_client.testing import simulate
from fedjob_protocol._numerics.tensors import decode
from fedjob_protocol.algorithms import Algorithm, AlgorithmError, Analysis, DisclosureError, Each, Mean, Sum, Traits
from fedjob_protocol.strategies._fedavg import FedAvg, FedProx
from tests.support.cohorts import cohorts


class Counter(Algorithm):
    traits = Traits(keeps_memory=True)

    def ask(self, state):
        return {"calls": Sum()}

    def contribute(self, state, site):
        site.memory["calls"] = site.memory.get("calls", 0) + 1
        return {"calls": site.memory["calls"]}

    def update(self, state, totals):
        return state


def answer(folder, number=1, *, counted=0, base=None, **replaced):
    algorithm, base = Counter(), number - 1 if base is None else base
    vars(algorithm).update(replaced)
    state = {"metadata": {"fedjob.round": str(base)}, "arrays": {"fedjob.counted": np.array([0.0, counted])}}
    model = LoadedModel(digest="", round=base, params={"w": np.zeros(2)}, **state)
    site = ClientSite(
        SimpleNamespace(num_examples=5), model, None, index=1, folder=folder, limits=Disclosure(min_cell=7)
    )
    return decode(b"".join(site.answer(algorithm, number, "cpu").blocks))[0]["calls"]


def test_only_an_answer_that_counted_changes_the_memory(tmp_path):
    assert answer(tmp_path, 1) == answer(tmp_path, 1) == 1
    assert answer(tmp_path, 2, counted=1) == 2
    assert answer(tmp_path, 3, counted=1) == 2
    assert answer(tmp_path, 4, counted=3) == 3
    assert len(list(tmp_path.glob("memory/*"))) == 2


def test_the_memory_starts_empty_when_the_job_returns_to_its_best_model(tmp_path):
    answer(tmp_path, 1)
    assert answer(tmp_path, 5, counted=1, base=1) == 1


def test_a_lost_memory_is_refused(tmp_path):
    with pytest.raises(ClientError, match="client 1 has lost the algorithm's memory of round 1"):
        answer(tmp_path, 2, counted=1)


def test_a_site_without_a_table_has_the_limits_of_its_policy(tmp_path):
    assert answer(tmp_path, contribute=lambda _, site: {"calls": site.min_cell}) == 7


def test_nothing_is_computed_that_the_site_may_not_disclose(tmp_path):
    def refuse(*_):
        raise DisclosureError("a group is too small")

    with pytest.raises(RefusedError, match="a group is too small"):
        answer(tmp_path, check_disclosure=refuse, contribute=None)


@pytest.mark.parametrize(
    ("replaced", "message"),
    [
        ({"contribute": lambda *_: {"calls": 1, "rows": 2}}, "the channels of ask"),
        ({"contribute": lambda *_: {"calls": [1, 2]}}, "another shape"),
        ({"contribute": lambda *_: {"calls": np.nan}}, "not finite"),
        ({"contribute": lambda _, site: site.train(correction={})}, "needs_sgd"),
        ({"ask": lambda _: {"calls": Each()}}, "reads_each_site"),
        ({"ask": lambda _: {"calls": Mean()}}, "each tensor of the model"),
        ({"ask": lambda _: {"calls": Sum((2000, 2000))}}, "4000000 values"),
        ({"ask": lambda _: {"calls": Sum(1)}, "contribute": lambda *_: {"calls": [True]}}, "booleans"),
        ({"ask": lambda _: {}}, "at least one channel"),
        ({"traits": Traits()}, "keeps_memory"),
    ],
)
def test_a_site_sends_only_what_was_declared(tmp_path, replaced, message):
    with pytest.raises(ClientError, match=message):
        answer(tmp_path, **replaced)


def test_the_coordinator_reads_a_broken_rule_but_no_figure(tmp_path):
    def quote(*_):
        raise AlgorithmError("row 17 is odd")

    with pytest.raises(ClientError, match="17") as shape:
        answer(tmp_path, contribute=lambda *_: {"calls": np.zeros(17)})
    with pytest.raises(ClientError, match="17") as own:
        answer(tmp_path, contribute=quote)
    assert "another shape" in public_message(shape.value)
    assert "17" not in public_message(shape.value)
    assert public_message(own.value) is None


def test_an_algorithm_can_ask_for_the_term_of_fedprox():
    class Proximal(Algorithm):
        def ask(self, state):
            return {"update": Mean()}

        def contribute(self, state, site):
            return {"update": site.train(proximal_mu=2).update}

        def update(self, state, totals):
            return state.replace(model={name: x + totals["update"][name] for name, x in state.model.items()})

    own, proximal, plain = (
        simulate(each, cohorts(), rounds=2, model="logistic").state.model["w"].tolist()
        for each in (Proximal(), FedProx(mu=2), FedAvg())
    )
    assert own == proximal != plain


def test_an_analysis_without_a_report_is_refused():
    class Silent(Counter):
        traits = Analysis.traits.model_copy(update={"keeps_memory": True})

        def update(self, state, totals):
            return state.complete()

    with pytest.raises(AlgorithmError, match="no method report"):
        simulate(Silent(), cohorts())
