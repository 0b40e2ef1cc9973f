"""A small change within a large attribute gives a small state."""

import pickle
import random
from types import SimpleNamespace

import numpy as np
import pytest

from fedjob_client._lifecycle import states
from fedjob_client._lifecycle.generators import FirstStates
from fedjob_client._lifecycle.profile import TrainerProfile
from fedjob_client._lifecycle.state_files import NOTHING
from fedjob_client._lifecycle.states import InferredState


class Scan(np.ndarray):
    pass


def restored(make, kept=NOTHING):
    trainer = SimpleNamespace(data=SimpleNamespace(seen=[], rows=make(), later=[]))
    state = InferredState(trainer, TrainerProfile(FirstStates(0)), is_dropped=False)
    state.restore(kept)
    return trainer.data, state


@pytest.mark.parametrize(
    "make",
    [
        lambda: [f"text {number}" for number in range(20_000)],
        lambda: [{"tokens": [number] * 100} for number in range(300)],
        lambda: [np.ones(20_000).view(Scan)],
        lambda: "".join(map(str, range(50_000))),
        lambda: bytearray(100_000),
    ],
)
def test_unchanged_rows_are_not_stored(make):
    kept = NOTHING
    for number in range(3):
        data, state = restored(make, kept)
        assert (len(data.seen), pickle.dumps(data.rows)) == (number, pickle.dumps(make()))
        data.seen.append([number])
        data.later.append([number])
        kept = state.capture(if_changed=False)
        assert len(kept.values) < 500


def tangle():
    draw = random.Random(0)
    nodes = [[number] for number in range(12)]
    for _ in range(8):
        draw.choice(nodes).append((draw.choice(nodes),))
    return [[0] * 20_000, *nodes]


def change(nodes, draw):
    first, second = draw.sample(range(1, len(nodes)), 2)
    match draw.randrange(5):
        case 0:
            nodes[first][0] += 1
        case 1:
            nodes[first].append((nodes[second],))
        case 2:
            nodes[first], nodes[second] = nodes[second], nodes[first]
        case 3:
            nodes[first][1:] = [(list(link),) for (link,) in nodes[first][1:]]
        case _:
            nodes.append([*nodes[first]])


def shape(node, seen):
    """Describe lists with their values, and with which of them are the same object."""
    if isinstance(node, int):
        return node
    if isinstance(node, list):
        if id(node) in seen:
            return f"list {seen[id(node)]}"
        seen[id(node)] = len(seen)
    return [shape(item, seen) for item in node]


def test_any_change_of_objects_that_refer_to_each_other_survives_restarts():
    for seed in range(20):
        draw = random.Random(seed)
        data, state = restored(tangle)
        for _ in range(4):
            change(data.rows, draw)
            expected = shape(data.rows[1:], {})
            kept = state.capture(if_changed=False)
            data, state = restored(tangle, kept)
            assert shape(data.rows[1:], {}) == expected
            assert len(kept.values) < 2000


def test_the_log_names_a_large_state_once(monkeypatch, caplog):
    monkeypatch.setattr(states, "NOTABLE_BYTES", 1 << 20)
    data, state = restored(lambda: np.zeros(1 << 17))
    for _ in range(2):
        data.rows[0] += 1
        state.capture(if_changed=False)
    assert caplog.text.count("storing 1 MiB for data") == 1
