"""What an algorithm may do at a site, and the memory that it keeps there."""

from types import SimpleNamespace

import numpy as np
import pytest

from fedjob_client.errors import ClientError, RefusedError
from fedjob_client.local._site import ClientSite
from fedjob_client.local.model_files import LoadedModel
from fedjob_protocol.algorithms import Algorithm, DisclosureError, Each, Mean, Sum, Traits
from fedjob_protocol.tensors import decode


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
    site = ClientSite(SimpleNamespace(num_examples=5), model, None, index=1, folder=folder)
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
        ({"ask": lambda _: {}}, "at least one channel"),
        ({"traits": Traits()}, "keeps_memory"),
    ],
)
def test_a_site_sends_only_what_was_declared(tmp_path, replaced, message):
    with pytest.raises(ClientError, match=message):
        answer(tmp_path, **replaced)
