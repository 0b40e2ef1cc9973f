"""Each result of a host is delivered once, and kept for another attempt if it can be."""

import numpy as np
import pytest

from fedjob_client._tasks.delivery import outbox as module
from fedjob_client._tasks.delivery.outbox import Outbox
from fedjob_client._training.encoding import encode_update
from fedjob_protocol._numerics.accumulator import Accumulator
from fedjob_protocol.aggregator_api import SumRule, TrainingReport

RULE = SumRule(scale_bits=0, weighting="Uniform", participants=4)


def update(value):
    return encode_update({"w": np.float32([value])}, 1, TrainingReport())


def train(outbox, *clients):
    """Each client has a decimal digit of the sum."""
    for client in clients:
        outbox.add(client, update(10**client))


def an_outbox(*trained, rule=RULE):
    outbox = Outbox()
    outbox.direct(range(4), rule)
    train(outbox, *trained)
    return outbox


def sealed(outbox):
    partial = outbox.seal()
    return sorted(partial.entries), partial.accumulator.sums.item()


def test_a_sum_does_not_change_during_its_upload():
    outbox = an_outbox(0, 1, 1)
    assert sealed(outbox) == ([0, 1], 11)
    train(outbox, 2, 3)
    assert sealed(outbox) == ([0, 1], 11)
    outbox.sum_answered({0, 1})
    assert sealed(outbox) == ([2, 3], 1100)
    assert any((outbox.missing, outbox.singles, outbox.open, outbox.sealed))
    outbox.sum_answered({0, 1, 2, 3})
    assert not any((outbox.missing, outbox.singles, outbox.open, outbox.sealed))


def test_another_attempt_gets_all_sums_as_one_and_trains_only_those_that_failed():
    outbox = an_outbox(0)
    outbox.seal()
    outbox.sum_answered({0})
    train(outbox, 1)
    outbox.seal()
    train(outbox, 2)
    outbox.direct(range(4), RULE)
    assert (sealed(outbox), list(outbox.missing), outbox.singles) == (([0, 1, 2], 111), [3], {})


@pytest.mark.parametrize(
    ("clients", "rule"), [([1, 2], RULE), ([0, 1], RULE.model_copy(update={"max_weight": 1})), ([0, 1], None)]
)
def test_a_sum_of_other_clients_or_under_another_rule_is_trained_again(clients, rule):
    outbox = an_outbox(0, 1)
    outbox.direct(clients, rule)
    assert (outbox.seal(), list(outbox.missing)) == (None, clients)


def test_clients_that_an_earlier_process_settled_spoil_their_sums():
    outbox = an_outbox(0, 1)
    outbox.seal()
    train(outbox, 2, 3)
    outbox.sum_answered({0, 2})
    assert sorted(outbox.missing) == [1, 3]
    train(outbox, 1, 3)
    assert sealed(outbox) == ([1, 3], 1010)


def test_updates_that_exceed_the_sums_go_alone():
    outbox = an_outbox(0)
    outbox.add(1, update(1e30))
    assert (sealed(outbox), list(outbox.singles)) == (([0], 1), [1])


def test_an_update_that_is_folded_in_part_never_leaves_the_host(monkeypatch):
    outbox, fold = an_outbox(0), Accumulator.fold

    def interrupted(*arguments, **settings):
        fold(*arguments, **settings)
        raise MemoryError

    with monkeypatch.context() as patch:
        patch.setattr(Accumulator, "fold", interrupted)
        with pytest.raises(MemoryError):
            train(outbox, 1)
    del outbox.missing[1]  # its delivery reports it as failed
    train(outbox, *outbox.missing)
    assert sealed(outbox) == ([0, 2, 3], 1101)


def test_single_updates_stay_within_their_budget(monkeypatch):
    monkeypatch.setattr(module, "SINGLES_BYTES", 2 * update(1).size)
    outbox = an_outbox(0, 1, rule=None)
    assert not outbox.is_full
    train(outbox, 2)
    assert outbox.is_full
    for client in (0, 1, 2):
        outbox.single_answered(client)
    outbox.direct(range(4), None)
    assert (list(outbox.singles), list(outbox.missing)) == ([0, 1], [2, 3])


@pytest.mark.parametrize("clip_norm", [None, 1.5])
@pytest.mark.parametrize("size", [1, 9001, 40_000])
def test_a_stack_adds_the_same_integers_and_entries_as_single_updates(size, clip_norm):
    rule = SumRule(scale_bits=30, weighting="Examples", max_weight=7, participants=12, clip_norm=clip_norm)
    rows = np.random.default_rng(size).normal(0, size**-0.5, (12, size + 3)) * np.geomspace(0.01, 100, 12)[:, None]
    rows[3, 0], rows[4, -1], rows[5, 1] = np.nan, -np.inf, 1e12
    updates = {
        client: encode_update({"a": row[:3], "w": row[3:]}, client, TrainingReport(metrics={"loss": client}))
        for client, row in enumerate(rows.astype(np.float32))
    }
    single, together = Outbox(), Outbox()
    for outbox in (single, together):
        outbox.direct(range(11), rule)
    together.add_stack(updates)
    assert list(together.missing) == [3, 4, 5]
    for outbox in (single, together):
        for client, each in updates.items():
            outbox.add(client, each)
    assert together.open.entries == single.open.entries
    assert together.open.accumulator.sums.tobytes() == single.open.accumulator.sums.tobytes()
    assert list(together.singles) == list(single.singles) == [3, 4, 5]
    assert any(entry.clipped_norm for entry in together.open.entries.values()) == bool(clip_norm)


def test_large_or_unlike_updates_are_not_stacked():
    large = encode_update({"w": np.ones(70_000, np.float32)}, 1, TrainingReport())
    for updates in ({0: large, 1: large}, {0: update(1), 1: large}):
        outbox = an_outbox()
        outbox.add_stack(updates)
        assert (outbox.open, list(outbox.missing)) == (None, [0, 1, 2, 3])
