"""A script without an optimizer of PyTorch fails if it ignores the global model, and only then."""

import logging

import numpy as np
import pytest

from fedjob_client._training.training import trained
from fedjob_client.errors import ScriptFaultError
from fedjob_client.trainer import TrainConfig
from tests.support.script_clients import script_clients

SCRIPT = """\
import numpy as np
from fedjob_client import script

goal = np.array([[4.0, -2.0], [1.0, 3.0]])
model = {{"w": np.ones((2, 2)), "head": np.zeros((2, 2))}}
state = {{"w": np.ones((2, 2)), "count": 0}}
loose = np.ones((2, 2))
unseeded = np.random.default_rng()
for epoch in script.rounds(model, keep={keep}):
    w = model["w"]
    state["count"] += 1
    {body}
    epoch.report(num_examples=5)
"""
STEP = "state['w'] += 0.4 * (goal - state['w']); w[:] = state['w']"
IGNORING = {
    "kept": (STEP, "[state]"),
    "not kept": ("loose += 0.4 * (goal - loose); w[:] = loose", "[]"),
    "transformed": ("state['w'] += 0.1; w[:] = np.exp(state['w'])", "[state]"),
    "beside a personal layer": (f"{STEP}; model['head'] += 0.1", "[state]"),
}
RIGHT = {
    "descent": ("w += 0.8 * (goal - w)", "[]", 1),
    "replaced arrays": ("state['w'] = w + 0.8 * (goal - w); model['w'] = state['w'].copy()", "[state]", 1),
    "proximal": ("state['w'] += 0.5 * (goal - state['w']) + 0.2 * (w - state['w']); w[:] = state['w']", "[state]", 1),
    "closed form": ("w[:] = goal", "[state]", 0),
    "closed form of a sample": ("w[:] = goal + 0.1 * np.random.normal(size=(2, 2))", "[state]", 2),
    "forgetful solver": ("w[:] = 1e-30 * w + goal + 0.5 / state['count']", "[state]", 3),
    "unseeded": ("w += 0.8 * (goal - w) + 0.1 * unseeded.choice([-1, 1]) * unseeded.uniform(1, 2, (2, 2))", "[]", None),
    "refusing NaN": ("assert np.isfinite(w).all(); w[:] = goal + 0.5 / state['count']", "[state]", 3),
}


@pytest.fixture
def start(tmp_path):
    with script_clients(tmp_path) as start_client:
        yield lambda body, keep, **fields: start_client(SCRIPT.format(body=body, keep=keep), **fields)


def run(client, rounds, *, share=0.3, model=None):
    """Return the global model of a job in which the other clients pull it back to the start."""
    model = model or {"w": np.ones((2, 2))}
    for number in rounds:
        config = TrainConfig(round=number, seed=number)
        update = client.job.call(0, lambda job, w=model, c=config: trained(job.trainer, dict(w), c), step=(number, 0))
        own = update.params["w"] if update.params else model["w"] + update.delta["w"]
        model = {"w": 1 + share * (own - 1)}
    return model


PERSONAL = {"model": {"name": "own", "exclude": ["head"]}}


@pytest.mark.slow_except("not kept")
@pytest.mark.parametrize(("body", "keep"), IGNORING.values(), ids=IGNORING)
def test_an_own_copy_fails_round_2(start, body, keep):
    client = start(body, keep, **PERSONAL)
    model = run(client, [1])
    with pytest.raises(ScriptFaultError, match="loses the global model"):
        run(client, [2], model=model)


@pytest.mark.slow
def test_a_new_process_notices_it_in_round_2(start):
    model = run(start(STEP, "[state]", **PERSONAL), [1])
    with pytest.raises(ScriptFaultError, match="loses the global model"):
        run(start(STEP, "[state]", **PERSONAL), [2], model=model)


@pytest.mark.slow
def test_a_single_client_loses_nothing(start, caplog):
    caplog.set_level(logging.INFO)
    run(start(STEP, "[state]", **PERSONAL), range(1, 80), share=1)
    assert "repeating the pass" not in caplog.text


@pytest.mark.slow_except("descent")
@pytest.mark.parametrize(("body", "keep", "repetitions"), RIGHT.values(), ids=RIGHT)
def test_a_right_script_is_tested_once_and_keeps_its_result(start, caplog, body, keep, repetitions):
    caplog.set_level(logging.INFO)
    model = run(start(body, keep, **PERSONAL), range(1, 7))
    assert np.isfinite(model["w"]).all()
    if repetitions is None:
        return
    assert caplog.text.count("repeating the pass") == repetitions
    plain = {"np": np, "goal": np.array([[4.0, -2.0], [1.0, 3.0]]), "state": {"w": np.ones((2, 2)), "count": 0}}
    expected = np.ones((2, 2))
    for _ in range(6):
        plain |= {"w": expected, "model": {"w": expected}}
        plain["state"]["count"] += 1
        exec(body, plain)
        expected = 1 + 0.3 * (plain["model"]["w"] - 1)
    np.testing.assert_allclose(model["w"], expected, atol=0.3 if "random" in body else 1e-12)
