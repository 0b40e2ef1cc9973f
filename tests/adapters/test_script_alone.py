"""A job of one client trains as its script does alone, also if rounds are repeated or its process is replaced."""

from functools import partial
from itertools import product

import numpy as np
import pytest
import torch
from torch import nn, optim
from torch.optim import lr_scheduler as schedules

from fedjob_client import script
from fedjob_client._scripts.messages import CARRIED
from fedjob_client.errors import TrainerError
from tests.adapters.driven_scripts import OneClientJob

CALM = "t1 t2 e2 t3 t4 t5"
DISTURBED = ("e0 t1 t1 t2 t3 t3", "t3 e3 t4", "t5")


class Wrapper:
    """Shares the groups of another optimizer, without being one."""

    def __init__(self, parameters):
        self.inner = optim.SGD(parameters, 0.1, momentum=0.9)
        self.param_groups = self.inner.param_groups
        for name in ("zero_grad", "state_dict", "load_state_dict", "add_param_group"):
            setattr(self, name, getattr(self.inner, name))

    def step(self, closure):
        self.inner.step(closure)


class Lookahead(optim.Optimizer):
    """Pulls the weights halfway back in every second step. Like timm's, it skips the constructor of its base."""

    def __init__(self, parameters):
        self.inner = optim.Adam(parameters, 0.05)
        self.param_groups = self.inner.param_groups
        self.defaults = self.inner.defaults
        self.state = self.inner.state

    def step(self, closure):
        self.inner.step(closure)
        for group in self.param_groups:
            group["count"] = group.get("count", 0) + 1
            for weight in group["params"] if group["count"] % 2 else ():
                slow = self.state[weight].setdefault("slow", weight.detach().clone())
                weight.data.copy_(slow.lerp_(weight.data, 0.5))

    def zero_grad(self, set_to_none=True):
        self.inner.zero_grad(set_to_none)

    def state_dict(self):
        return self.inner.state_dict()

    def load_state_dict(self, state):
        self.inner.load_state_dict(state)


class Master(optim.Optimizer):
    """SGD on a copy of the weights in float64."""

    def __init__(self, parameters):
        super().__init__(parameters, {"lr": 0.05})

    def step(self, closure):
        closure()
        for group in self.param_groups:
            for weight in group["params"]:
                master = self.state[weight].setdefault("master", weight.detach().to(torch.float64, copy=True))
                weight.data.copy_(master.sub_(group["lr"] * weight.grad))


OPTIMIZERS = {
    "SGD": partial(optim.SGD, lr=0.1, momentum=0.9, nesterov=True),
    "Adam": partial(optim.Adam, lr=0.05, amsgrad=True),
    "AdamW": partial(optim.AdamW, lr=0.05, fused=True),
    "NAdam": partial(optim.NAdam, lr=0.05),
    "RMSprop": partial(optim.RMSprop, lr=0.01, momentum=0.5, centered=True),
    "Adagrad": partial(optim.Adagrad, lr=0.1, lr_decay=0.1),
    "ASGD": partial(optim.ASGD, lr=0.1),
    "LBFGS": partial(optim.LBFGS, lr=0.1, max_iter=2, history_size=3),
    "wrapper": Wrapper,
    "Lookahead": Lookahead,
    "master": Master,
}
SCHEDULES = {
    "Step": partial(schedules.StepLR, step_size=4, gamma=0.5),
    "Cosine": partial(schedules.CosineAnnealingLR, T_max=15),
    "Restarts": partial(schedules.CosineAnnealingWarmRestarts, T_0=2, T_mult=2),
    "OneCycle": partial(schedules.OneCycleLR, max_lr=0.1, total_steps=16, cycle_momentum=False),
    "Cyclic": partial(schedules.CyclicLR, base_lr=0.01, max_lr=0.1, step_size_up=2, cycle_momentum=False),
    "Plateau": partial(schedules.ReduceLROnPlateau, mode="max", factor=0.7, patience=1),
    "Lambda": partial(schedules.LambdaLR, lr_lambda=lambda step: 1 / (1 + step)),
    "Sequential": lambda optimizer: schedules.SequentialLR(
        optimizer, [schedules.LinearLR(optimizer, total_iters=7), schedules.ExponentialLR(optimizer, 0.8)], [7]
    ),
    "Chained": lambda optimizer: schedules.ChainedScheduler(
        [schedules.ConstantLR(optimizer, total_iters=5), schedules.MultiStepLR(optimizer, [8])]
    ),
}


def network(dtype=torch.float64):
    torch.manual_seed(0)
    return nn.Sequential(nn.Linear(4, 6), nn.Tanh(), nn.Dropout(0.1), nn.Linear(6, 1)).to(dtype)


def loss_of(model):
    x = torch.randn(8, 4).to(model[0].weight.dtype)
    return (model(x) - x[:, :1]).square().mean()


def epochs(model, keep):
    """Yield the rounds, with the same random numbers in a job and alone."""
    validate = lambda: {"loss": loss_of(model), "num_examples": 8}  # noqa: E731
    for epoch in script.rounds(model, keep=keep, evaluate=validate, alone=5):
        torch.manual_seed(epoch)
        yield epoch
        epoch.report(8)


def backward(model, optimizer):
    optimizer.zero_grad()
    loss = loss_of(model)
    loss.backward()
    return loss


def scheduled(make_optimizer, make_schedule, dtype=torch.float64):
    model = network(dtype)
    optimizer = make_optimizer(model.parameters())
    schedule = make_schedule(getattr(optimizer, "inner", optimizer))
    first_group = optimizer.param_groups[0]
    for _ in epochs(model, [optimizer, schedule]):
        first_group["lr"] *= 0.9
        for _ in range(3):
            optimizer.step(partial(backward, model, optimizer))
            schedule.step(*[1.0] * isinstance(schedule, schedules.ReduceLROnPlateau))
    return model


def assert_equals_alone(own, tolerance=1e-9):
    calm = OneClientJob().run(own, CALM)
    for name, value in own().state_dict().items():
        np.testing.assert_allclose(calm.models[5][name], value.double(), rtol=tolerance, atol=tolerance)
    disturbed = OneClientJob()
    for steps in DISTURBED:
        disturbed.run(own, steps)
    assert disturbed.outcome() == calm.outcome()
    return calm


def pairs():
    """Yield all combinations. The quick ones have each optimizer with one or two schedules."""
    for (row, optimizer), (column, schedule) in product(enumerate(OPTIMIZERS), enumerate(SCHEDULES)):
        yield pytest.param(optimizer, schedule, marks=[pytest.mark.slow] if (row + column) % 5 else [])


@pytest.mark.matrix
@pytest.mark.filterwarnings("ignore:The epoch parameter in")  # SequentialLR of older versions passes it itself
@pytest.mark.parametrize(("optimizer", "schedule"), list(pairs()))
def test_optimizers_and_schedules(optimizer, schedule):
    assert_equals_alone(partial(scheduled, OPTIMIZERS[optimizer], SCHEDULES[schedule]))


@pytest.mark.parametrize("optimizer", ["master", "NAdam"])
def test_a_state_keeps_its_precision_beside_weights_in_bfloat16(optimizer):
    assert_equals_alone(partial(scheduled, OPTIMIZERS[optimizer], SCHEDULES["Step"], torch.bfloat16), tolerance=1e-7)


@pytest.mark.parametrize("period", [2, 7])
@pytest.mark.parametrize("keeps_optimizer", [True, False])
def test_gradients_accumulate_across_rounds(period, keeps_optimizer):
    def own():
        model = network()
        optimizer = optim.SGD(model.parameters(), 0.05, momentum=0.5 * keeps_optimizer)
        for epoch in epochs(model, [optimizer] * keeps_optimizer):
            for batch in range(3 * epoch, 3 * epoch + 3):
                if batch % period == 0:
                    optimizer.zero_grad()
                loss_of(model).backward()
                if (batch + 1) % period == 0:
                    optimizer.step()
        return model

    job = assert_equals_alone(own)
    if period == 2 and not keeps_optimizer:
        assert [list(job.kept[number]) for number in (1, 2)] == [[CARRIED], []]  # used gradients are no state


def test_sparse_gradients_accumulate_too():
    def own():
        torch.manual_seed(0)
        model = nn.Embedding(5, 2, sparse=True, dtype=torch.float64)
        optimizer = optim.SparseAdam(model.parameters(), 0.1)
        for epoch in script.rounds(model, keep=[optimizer], evaluate=lambda: {"num_examples": 1}, alone=5):
            model(torch.tensor([epoch, 1])).square().sum().backward()
            if epoch % 2:
                optimizer.step()
                optimizer.zero_grad()
            epoch.report(2)
        return model

    assert_equals_alone(own)


@pytest.mark.slow_except("round-Adam", "groups-wrapper", "frozen-Lookahead")
@pytest.mark.parametrize("optimizer", ["Adam", "wrapper", "Lookahead"])
@pytest.mark.parametrize("test", ["round", "groups", "frozen"])
def test_a_layer_is_unfrozen_in_a_later_round(optimizer, test):
    def own():
        model = network()
        model[0].requires_grad_(False)
        model[2].eval()
        stepper = OPTIMIZERS[optimizer](model[3].parameters())
        for epoch in epochs(model, [stepper]):
            is_due = {
                "round": epoch == 2,
                "groups": epoch >= 2 and len(stepper.param_groups) == 1,
                "frozen": epoch >= 2 and not model[0].weight.requires_grad,
            }
            if is_due[test]:
                model.requires_grad_(True).train()
                stepper.add_param_group({"params": model[0].parameters(), "lr": 0.02})
            for _ in range(3):
                stepper.step(partial(backward, model, stepper))
        return model

    assert_equals_alone(own)


def test_a_parameter_that_a_new_process_lacks_is_named_as_the_cause():
    def own():
        model = network()
        optimizer = optim.SGD(model.parameters(), 0.1)
        for _ in epochs(model, [optimizer]):
            optimizer.add_param_group({"params": [nn.Parameter(torch.ones(1))]})

    job = OneClientJob().run(own, "t1 t2")
    with pytest.raises(TrainerError, match=r"create it before script.rounds"):
        job.run(own, "t3")


def test_an_undisturbed_job_never_loads_a_state():
    class Once:
        def state_dict(self):
            return {"values": torch.ones(3)}

        def load_state_dict(self, _):
            pytest.fail("the state was loaded")

    def own():
        model = network()
        sums = {"bias": torch.zeros(1, dtype=torch.float64)}
        other_name = sums["bias"]
        for _ in epochs(model, [Once(), sums]):
            other_name += 1
            model[3].bias.data += sums["bias"]
        return model

    assert OneClientJob().run(own, CALM).models[5]["3.bias"] == pytest.approx(own()[3].bias.item())


def test_a_kept_array_outlasts_the_loading_of_the_model_that_had_it():
    def own():
        model = {"w": np.ones(2)}
        state = {"left": np.zeros(2)}
        for epoch in script.rounds(model, keep=[state]):
            epoch.report(1, {"left": state["left"][0]})
            state["left"] = model["w"] = model["w"] + 2

    assert OneClientJob(share=0.5).run(own, "t1 t2").results[2].metrics == {"left": 3}


def test_a_state_of_release_0_4_has_only_the_objects_of_keep():
    own = partial(scheduled, OPTIMIZERS["Adam"], SCHEDULES["Cosine"])
    job = OneClientJob().run(own, "t1 t2")
    del job.kept[2][CARRIED]
    assert job.run(own, "t3").outcome() == OneClientJob().run(own, "t1 t2 t3").outcome()
