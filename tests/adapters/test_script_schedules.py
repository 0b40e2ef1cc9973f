"""A script's schedules follow the job's round, and its present settings outweigh those of its stored state."""

import random
from functools import partial

import numpy as np
import pytest
import torch
from torch import nn, optim
from torch.optim import lr_scheduler

from fedjob_client import script
from fedjob_client.errors import ScriptFaultError
from fedjob_client.script._schedules import Schedules
from tests.adapters.driven_scripts import OneClientJob
from tests.adapters.test_script_alone import OPTIMIZERS, SCHEDULES, assert_equals_alone, scheduled


def descent(make_schedule=None, *, rate=0.1, steps=2, keeps=True):
    """Descend a slope of 1, so that a round changes the weight by the sum of its rates."""
    model = nn.Linear(1, 1, bias=False, dtype=torch.float64)
    nn.init.ones_(model.weight)
    optimizer = optim.SGD(model.parameters(), rate)
    schedule = make_schedule and make_schedule(optimizer)
    for epoch in script.rounds(model, keep=[optimizer, schedule] if keeps else []):
        for _ in range(steps):
            optimizer.zero_grad()
            model.weight.sum().backward()
            optimizer.step()
            if schedule:
                schedule.step()
        epoch.report(1)


def moved(job, number):
    return pytest.approx(-job.results[number].change.delta["weight"].item(), rel=1e-5)


def cosine(length):
    return partial(lr_scheduler.CosineAnnealingLR, T_max=length)


def linear(length):
    return partial(lr_scheduler.LambdaLR, lr_lambda=lambda step: 1 - step / length)


@pytest.mark.filterwarnings("ignore:The epoch parameter in")
@pytest.mark.parametrize("name", ["Step", "Plateau", "Sequential"])
def test_an_optimizer_and_a_schedule_are_kept_unasked(name, monkeypatch):
    rounds = script.rounds
    monkeypatch.setattr(script, "rounds", lambda model, keep, **options: rounds(model, **options))
    assert_equals_alone(partial(scheduled, OPTIMIZERS["Adam"], SCHEDULES[name]))


def test_plain_sgd_is_no_state():
    assert OneClientJob().run(partial(descent, keeps=False), "t1 t2").kept[2] == {}


@pytest.mark.filterwarnings("ignore:The epoch parameter in")
@pytest.mark.parametrize("name", ["Cosine", "OneCycle", "Sequential"])
@pytest.mark.parametrize("keeps", [True, False])
@pytest.mark.parametrize("runs", [["s1 s2 s3 t4 t5"], ["t1 s2 s3", "t4 t5"]], ids=["late", "sampled"])
def test_a_schedule_follows_the_round_of_the_job(name, keeps, runs):
    own = partial(descent, SCHEDULES[name], keeps=keeps)
    always, absent = OneClientJob().run(own, "t1 t2 t3 t4 t5"), OneClientJob()
    for steps in runs:
        absent.run(own, steps)
    assert [moved(absent, number).expected for number in (4, 5)] == [moved(always, 4), moved(always, 5)]


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (descent, partial(descent, rate=0.003)),
        (partial(descent, cosine(8)), partial(descent, cosine(8), rate=0.003)),
        (partial(descent, cosine(4)), partial(descent, cosine(8))),
        (partial(descent, cosine(4), keeps=False), partial(descent, cosine(8), keeps=False)),
        (partial(descent, linear(4)), partial(descent, linear(8))),
    ],
    ids=["rate", "scheduled rate", "length", "unlisted", "function"],
)
def test_the_rest_of_a_job_follows_a_changed_script(before, after, caplog):
    job = OneClientJob().run(before, "t1 t2").run(after, "t3 t3")
    assert "the rest follows it" in caplog.text
    caplog.clear()
    job.run(after, "t4")
    whole = OneClientJob().run(after, "t1 t2").run(after, "t3 t4")
    assert not caplog.text
    assert [moved(job, number).expected for number in (3, 4)] == [moved(whole, 3), moved(whole, 4)]


def with_timm(name, *, rate=0.1, by_update=False, epochs=1, **settings):
    """Descend as timm's own script does, with two updates in an epoch."""
    model = nn.Linear(1, 1, bias=False, dtype=torch.float64)
    nn.init.ones_(model.weight)
    optimizer = optim.SGD(model.parameters(), rate)
    kind = getattr(pytest.importorskip("timm.scheduler"), f"{name}LRScheduler")
    schedule = kind(optimizer, **settings | ({"t_in_epochs": False} if by_update else {}))
    for number in script.rounds(model, keep=[optimizer, schedule]):
        for epoch in range(epochs * number, epochs * (number + 1)):
            for update in (1, 2):
                optimizer.zero_grad()
                model.weight.sum().backward()
                optimizer.step()
                schedule.step_update(num_updates=2 * epoch + update)
            schedule.step(epoch + 1, 0.5)
        number.report(1)


@pytest.mark.filterwarnings("ignore:PlateauLRScheduler is deprecated")
@pytest.mark.parametrize(
    ("name", "before", "after"),
    [
        ("Cosine", {"t_initial": 2}, {"t_initial": 5, "rate": 0.02}),
        ("Cosine", {"t_initial": 4, "epochs": 2}, {"t_initial": 9, "epochs": 2}),
        ("Poly", {"t_initial": 4, "by_update": True}, {"t_initial": 11, "by_update": True}),
        ("Tanh", {"t_initial": 6, "warmup_t": 3}, {"t_initial": 6, "warmup_t": 3, "rate": 0.3}),
        ("Step", {"decay_t": 1, "decay_rate": 0.5}, {"decay_t": 3, "decay_rate": 0.2}),
        ("Plateau", {"warmup_t": 1}, {"warmup_t": 1, "rate": 0.02}),
    ],
)
def test_the_rest_of_a_job_follows_a_changed_schedule_of_timm(name, before, after):
    edited = partial(with_timm, name, **after)
    job = OneClientJob().run(partial(with_timm, name, **before), "t1 t2").run(edited, "t3 t3").run(edited, "t4")
    whole = OneClientJob().run(edited, "t1 t2 t3 t4")
    assert [moved(job, number).expected for number in (3, 4)] == [moved(whole, 3), moved(whole, 4)]


def test_a_state_without_the_arguments_of_timm_follows_a_change_too(monkeypatch):
    """Release 0.6 has stored only the first two fields of a pace."""
    current = Schedules.state_dict
    with monkeypatch.context() as patch:
        patch.setattr(
            Schedules, "state_dict", lambda own: current(own) | {"paces": [pace[:2] for pace in own.paces or ()]}
        )
        job = OneClientJob().run(partial(with_timm, "Cosine", t_initial=2), "t1 t2")
    assert moved(job.run(partial(with_timm, "Cosine", t_initial=4), "t3"), 3) == 2 * 0.05


def on_plateau(rate=0.8, **settings):
    model = nn.Linear(1, 1, bias=False, dtype=torch.float64)
    nn.init.ones_(model.weight)
    optimizer = optim.SGD(model.parameters(), rate)
    schedule = lr_scheduler.ReduceLROnPlateau(optimizer, **{"factor": 0.5, "patience": 0} | settings)
    for epoch in script.rounds(model, keep=[optimizer, schedule]):
        optimizer.zero_grad()
        model.weight.sum().backward()
        optimizer.step()
        schedule.step(1.0)
        epoch.report(1)


@pytest.mark.parametrize(
    ("settings", "rates"),
    [
        ({"factor": 0.25}, [0.4, 0.1, 0.025]),
        ({"patience": 1, "rate": 0.08}, [0.04, 0.04, 0.02]),
        ({"min_lr": 0.5}, [0.5, 0.5, 0.5]),
        ({"mode": "max"}, [0.4, 0.4, 0.2]),
    ],
)
def test_a_plateau_keeps_its_progress_under_new_settings(settings, rates):
    edited = partial(on_plateau, **settings)
    job = OneClientJob().run(on_plateau, "t1 t2").run(edited, "t3 t4").run(edited, "t5")
    assert [moved(job, number) for number in (3, 4, 5)] == rates


def one_cycle(optimizer):
    return lr_scheduler.OneCycleLR(optimizer, 0.1, total_steps=8, cycle_momentum=False)


def warmed_up(optimizer):
    parts = [lr_scheduler.LinearLR(optimizer, total_iters=2), cosine(6)(optimizer)]
    return lr_scheduler.SequentialLR(optimizer, parts, [2])


FOUR_ROUNDS = {
    "cosine by epoch": partial(descent, cosine(4), steps=1),
    "cosine by step": partial(descent, cosine(8)),
    "linear": partial(descent, linear(8), keeps=False),
    "one cycle": partial(descent, one_cycle),
    "sequential": partial(descent, warmed_up),
    "timm": partial(with_timm, "Cosine", t_initial=4, warmup_t=1),
    "timm by update": partial(with_timm, "Cosine", t_initial=8, by_update=True),
    "timm, two epochs": partial(with_timm, "Poly", t_initial=8, epochs=2),
}


@pytest.mark.filterwarnings("ignore:The epoch parameter in")
@pytest.mark.parametrize("own", FOUR_ROUNDS.values(), ids=FOUR_ROUNDS)
def test_a_job_may_last_as_long_as_its_schedule_and_no_round_longer(own):
    job = OneClientJob().until(4).run(own, "t1 t2").run(own, "t3").run(own, "t4")
    assert job.outcome() == OneClientJob().run(own, "t1 t2 t3 t4").outcome()
    with pytest.raises(ScriptFaultError, match=r"outlasts the script's schedule.*before round 5"):
        OneClientJob().until(6).run(own, "t1")


@pytest.mark.parametrize("name", ["cosine by epoch", "linear", "timm"])
def test_one_more_round_at_the_rate_0_is_refused(name):
    job = OneClientJob().until(4).run(FOUR_ROUNDS[name], "t1 t2 t3 t4")
    with pytest.raises(ScriptFaultError, match="before round 5"):
        job.until(5).run(FOUR_ROUNDS[name], "t5")


@pytest.mark.parametrize(
    "own",
    [
        partial(descent, partial(lr_scheduler.ExponentialLR, gamma=0.01)),
        partial(descent, partial(lr_scheduler.LambdaLR, lr_lambda=lambda step: step % 2)),
        partial(descent, partial(lr_scheduler.LambdaLR, lr_lambda=lambda step: step > 5)),
        partial(with_timm, "Cosine", t_initial=2, lr_min=1e-5),
        on_plateau,
        partial(descent, lambda optimizer: lr_scheduler.ChainedScheduler([lr_scheduler.LinearLR(optimizer)])),
    ],
    ids=["exponential", "saw", "delay", "cooldown", "plateau", "chained"],
)
def test_a_schedule_that_goes_on_has_no_end(own):
    assert OneClientJob().until(300).run(own, "t1 t2").results.keys() == {1, 2}


def with_variable(lr):
    model = {"w": np.zeros(1)}
    for epoch in script.rounds(model, keep=["lr"]):
        lr /= 2
        model["w"] -= lr
        epoch.report(1)


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (partial(with_variable, 0.5), partial(with_variable, 0.1)),
        (partial(descent, cosine(4), keeps=False), partial(descent, linear(4), keeps=False)),
    ],
)
def test_a_change_that_the_state_would_override_is_refused(before, after):
    with pytest.raises(ScriptFaultError, match="another learning rate or schedule"):
        OneClientJob().run(before, "t1").run(after, "t2")


def test_a_divergence_lowers_the_steps_and_leaves_the_schedule():
    own = partial(descent, linear(8))
    job = OneClientJob(rate_factor=0.5).run(own, "t1 t2")
    assert moved(job, 2) == 0.5 * 0.1 * (6 / 8 + 5 / 8)


def test_a_rate_from_the_job_is_lowered_only_once():
    def own():
        model = nn.Linear(1, 1, bias=False)
        for epoch in script.rounds(model):
            model.weight.sum().backward()
            optim.SGD(model.parameters(), epoch.config.learning_rate).step()
            epoch.report(1)

    assert moved(OneClientJob(rate_factor=0.5, learning_rate=0.2).run(own, "t1"), 1) == 0.2


def test_a_rate_that_cannot_be_lowered_is_refused():
    with pytest.raises(ScriptFaultError, match=r"multiply that by epoch.config.rate_factor"):
        OneClientJob(rate_factor=0.5).run(partial(with_variable, 0.5), "t1")


def test_kept_generators_do_not_repeat_those_of_the_job_in_init_from():
    def own():
        python, numpy, pytorch = random.Random(5), np.random.default_rng(5), torch.Generator().manual_seed(5)
        for epoch in script.rounds({"w": np.zeros((2, 2))}, keep=[python, numpy, pytorch]):
            epoch.report(1, {"a": python.random(), "b": numpy.random(), "c": torch.rand(1, generator=pytorch)})

    def drawn(origin, *runs):
        job = OneClientJob(origin=origin and {"w": np.ones((2, 2))}, job_seed=origin)
        for steps in runs:
            job.run(own, steps)
        return {value for result in job.results.values() for value in result.metrics.values()}

    first, second, third = (drawn(origin, "t1 t2") for origin in (0, 1, 2))
    assert len(first | second | third) == 18
    assert drawn(1, "t1 t1", "t2") == second
