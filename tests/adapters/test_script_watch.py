"""What a script's process notices about the weights that it trains and evaluates, and what it leaves alone."""

import copy
from functools import partial

import numpy as np
import pytest
import torch
from torch import nn, optim
from torch.optim.swa_utils import AveragedModel, get_ema_multi_avg_fn

from fedjob_client import script
from fedjob_client.errors import TrainerError
from tests.adapters.driven_scripts import OneClientJob
from tests.adapters.test_script_alone import OPTIMIZERS, SCHEDULES, backward, loss_of, network, scheduled

OUTSIDE = "TrainedOutsideModel"
OTHER = "OtherWeightsEvaluated"
IGNORED = "GlobalModelIgnored"
X = torch.randn(8, 4, generator=torch.Generator().manual_seed(1))


def noticed(own, steps="e0 t1 e1 t2 e2 t3 e3"):
    return OneClientJob(share=0.5).run(own, steps).noticed


def loop(model, keep, train, measure=None):
    measure = measure or partial(model, X)
    for epoch in script.rounds(model, keep=keep, evaluate=lambda: {"mean": measure().mean(), "num_examples": 8}):
        train()
        epoch.report(8)


def descend(optimizer, forward):
    for _ in range(3):
        optimizer.zero_grad()
        (forward(X)[:, :1] - X[:, :1]).square().mean().backward()
        optimizer.step()


def start():
    model = network(torch.float32)
    return model, optim.Adam(model.parameters(), 0.05)


def head_outside(*, is_kept):
    model = network(torch.float32)
    head = nn.Linear(1, 2)
    optimizer = optim.SGD([*model.parameters(), *head.parameters()], 0.1)
    loop(model, [head] * is_kept, partial(descend, optimizer, lambda x: head(model(x))))


def scale_outside_without_optimizer():
    model, optimizer = start()
    scale = torch.ones(1, requires_grad=True)

    def train():
        descend(optimizer, lambda x: scale * model(x))
        scale.data -= 0.1 * scale.grad

    loop(model, [optimizer, scale], train)


def averaged(evaluation, *, is_kept=True):
    model, optimizer = start()
    ema = AveragedModel(model, multi_avg_fn=get_ema_multi_avg_fn(0.5))
    arrays = {}

    def train():
        descend(optimizer, model)
        ema.update_parameters(model)
        arrays.update(copy.deepcopy(ema.module.state_dict()))

    def swapped():
        own = copy.deepcopy(model.state_dict())
        model.load_state_dict(ema.module.state_dict())
        outputs = model(X)
        model.load_state_dict(own)
        return outputs

    def refreshed():
        ema.module.load_state_dict(model.state_dict())
        return ema(X)

    measures = {
        "ema": partial(ema, X),
        "both": lambda: model(X) + ema(X),
        "swapped": swapped,
        "functional": lambda: torch.func.functional_call(model, dict(ema.module.named_parameters()), X),
        "arrays": lambda: X @ arrays.get("0.weight", model[0].weight).T,
        "model": partial(model, X),
        "refreshed": refreshed,
        "new copy": lambda: copy.deepcopy(model).double()(X.double()),
    }
    loop(model, [optimizer, ema, arrays] if is_kept else [optimizer], train, measures[evaluation])


def stale_copy():
    model, optimizer = start()
    loop(model, [optimizer], partial(descend, optimizer, model), partial(copy.deepcopy(model), X))


def teacher():
    """It began as the student, and has gradients, but no optimizer."""
    model, optimizer = start()
    frozen = copy.deepcopy(model)
    forward = lambda x: model(x) + 0.1 * frozen(x)  # noqa: E731
    loop(model, [optimizer, frozen], partial(descend, optimizer, forward), partial(forward, X))


def working_copy(*, is_loaded):
    model = network(torch.float32)
    local = copy.deepcopy(model)
    optimizer = optim.Adam(local.parameters(), 0.05)

    def train():
        if is_loaded:
            local.load_state_dict(model.state_dict())
        descend(optimizer, local)
        model.load_state_dict(local.state_dict())

    loop(model, [optimizer, local], train)


def reloading(*, saves):
    model, optimizer = start()
    saved = copy.deepcopy(model.state_dict())

    def train():
        model.load_state_dict(saved)
        descend(optimizer, model)
        if saves:
            saved.update(copy.deepcopy(model.state_dict()))

    loop(model, [optimizer, saved], train)


def holding(name, *, clears=False):
    model = network(torch.float32)
    optimizer = OPTIMIZERS[name](model.parameters())

    def train():
        if clears:
            optimizer.state.clear()
        for _ in range(4):
            optimizer.step(partial(backward, model, optimizer))

    loop(model, [optimizer], train)


def gan():
    model = nn.ModuleDict({"generator": nn.Linear(4, 4), "critic": network(torch.float32)})
    optimizers = [optim.RMSprop(part.parameters(), 0.01) for part in model.values()]

    def train():
        for weight in model.critic.parameters():
            weight.data.clamp_(-0.2, 0.2)
        model.critic.requires_grad_(True)
        descend(optimizers[1], lambda x: model.critic(model.generator(x).detach()))
        model.critic.requires_grad_(False)
        descend(optimizers[0], lambda x: model.critic(model.generator(x)))

    loop(model, optimizers, train, lambda: model.generator(X))


def usual_layers():
    """Tied and frozen weights, BatchNorm, mixed precision, and an inner optimizer for adversarial inputs."""
    tied = nn.Linear(4, 4)
    model = nn.Sequential(nn.Linear(4, 4).requires_grad_(False), tied, nn.BatchNorm1d(4), tied)
    optimizer = optim.AdamW(model.parameters(), 0.05)
    scaler = torch.amp.GradScaler("cpu")

    def train():
        shift = nn.Parameter(torch.zeros(4))
        descend(optim.Adam([shift]), lambda x: model(x + shift))
        optimizer.zero_grad()
        with torch.autocast("cpu"):
            scaler.scale(model(X + shift.detach()).float().square().mean()).backward()
        scaler.step(optimizer)
        scaler.update()

    loop(model, [optimizer, scaler], train)


def one_step_of_one_weight():
    """Its step leads exactly to where the last one did."""
    model = nn.Linear(1, 1, bias=False)
    optimizer = optim.SGD(model.parameters(), 0.5, momentum=1e-9)

    def train():
        optimizer.zero_grad()
        (model.weight - 3).square().sum().backward()
        optimizer.step()

    loop(model, [optimizer], train, lambda: model.weight)


@pytest.mark.parametrize(
    ("own", "expected"),
    [
        (partial(head_outside, is_kept=True), OUTSIDE),
        (partial(head_outside, is_kept=False), OUTSIDE),
        (scale_outside_without_optimizer, OUTSIDE),
        *((partial(averaged, way), OTHER) for way in ("ema", "both", "swapped", "functional", "arrays")),
        (partial(averaged, "ema", is_kept=False), OTHER),
        (stale_copy, OTHER),
        (partial(working_copy, is_loaded=False), IGNORED),
        (partial(reloading, saves=True), IGNORED),
        (partial(reloading, saves=False), IGNORED),
        (partial(holding, "master"), IGNORED),
        (partial(holding, "Lookahead"), IGNORED),
    ],
)
def test_other_weights_are_noticed(own, expected):
    assert noticed(own) == {expected}


@pytest.mark.parametrize(
    "own",
    [
        *(partial(averaged, way) for way in ("model", "refreshed", "new copy")),
        *(partial(holding, name) for name in OPTIMIZERS if name not in ("master", "Lookahead")),
        partial(holding, "master", clears=True),
        partial(holding, "Lookahead", clears=True),
        partial(working_copy, is_loaded=True),
        teacher,
        gan,
        usual_layers,
        one_step_of_one_weight,
    ],
)
def test_an_ordinary_script_raises_no_alarm(own):
    assert not noticed(own)


@pytest.mark.parametrize(
    ("own", "step", "expected"), [(partial(holding, "master"), "t2", IGNORED), (partial(averaged, "ema"), "e1", OTHER)]
)
def test_a_process_that_serves_one_step_notices_as_much(own, step, expected):
    assert OneClientJob(share=0.5).run(own, "t1").run(own, step).noticed == {expected}


def test_testing_an_evaluation_changes_no_result():
    own = partial(averaged, "arrays")
    assert OneClientJob().run(own, "t1 e1 t2").outcome() == OneClientJob().run(own, "t1 t2").outcome()


@pytest.mark.parametrize("name", ["Step", "Plateau", "Sequential"])
def test_a_schedule_that_keep_lacks_is_noticed_in_its_first_round(name, monkeypatch):
    rounds = script.rounds
    monkeypatch.setattr(script, "rounds", lambda model, keep, **_: rounds(model, keep=keep[:1]))
    assert noticed(partial(scheduled, OPTIMIZERS["SGD"], SCHEDULES[name]), "t1") == {"ScheduleNotKept"}


@pytest.mark.parametrize(("steps", "expected"), [(True, {"ScheduleNotKept"}), (False, set())])
def test_a_kept_variable_does_not_hide_a_schedule_that_is_used(steps, expected):
    def own():
        model, optimizer = start()
        schedule = optim.lr_scheduler.StepLR(optimizer, 50)
        best = 1.0  # noqa: F841
        for epoch in script.rounds(model, keep=[optimizer, "best"]):
            descend(optimizer, model)
            if steps:
                schedule.step()
            epoch.report(8)

    assert noticed(own, "t1") == expected


def with_buffers(weight):
    model = network(torch.float32)
    model.register_buffer("weights", torch.tensor([1.0, weight]))
    model.register_buffer("common", torch.arange(3.0))
    model.register_buffer("running", torch.tensor(weight))
    model.scale = nn.Parameter(torch.tensor(weight), requires_grad=False)
    model[0].requires_grad_(False).weight.mul_(weight)
    model[3].bias.data.fill_(weight)
    loop(model, [], lambda: model.running.add_(loss_of(model).detach()))


@pytest.mark.parametrize(("weight", "replaced"), [(2.5, {"weights", "scale"}), (2.000001, set())])
def test_constants_that_the_initial_model_replaces_are_named(weight, replaced):
    job = OneClientJob().run(partial(with_buffers, 2.0), "").run(partial(with_buffers, weight), "t1")
    assert set(job.results[1].observed.replaced) == replaced
    assert job.noticed == ({"BuffersDiffer"} if replaced else set())


def test_a_dict_whose_name_is_bound_anew_is_refused():
    def own():
        arrays = {"w": np.zeros(2)}
        for epoch in script.rounds(arrays):
            arrays = {"w": arrays["w"] + 1}
            epoch.report(1)

    with pytest.raises(TrainerError, match=r"bound arrays to another object.*arrays.update"):
        OneClientJob().run(own, "t1")


@pytest.mark.slow
@pytest.mark.parametrize(("is_ema", "expected"), [(False, set()), (True, {OTHER})])
def test_a_compiled_module_is_watched_without_being_compiled_again(is_ema, expected):
    graphs = []

    def backend(graph, _):
        graphs.append(graph)
        return graph.forward

    def own():
        model, optimizer = start()
        ema = AveragedModel(model)
        compiled = torch.compile(ema if is_ema else model, backend=backend, fullgraph=True)
        train = lambda: (descend(optimizer, model), ema.update_parameters(model))  # noqa: E731
        loop(model, [optimizer, ema], train, partial(compiled, X))

    assert noticed(own) == expected
    assert len(graphs) == 1
