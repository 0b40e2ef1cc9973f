"""What a script's process refuses in the weights that it trains and evaluates, and what it leaves alone."""

import copy
from functools import partial

import numpy as np
import pytest
import torch
from torch import nn, optim
from torch.optim.swa_utils import AveragedModel, get_ema_multi_avg_fn

from fedjob_client import script
from fedjob_client.errors import ScriptFaultError, TrainerError
from fedjob_client.script._watch import faults
from tests.adapters.driven_scripts import OneClientJob
from tests.adapters.test_script_alone import OPTIMIZERS, backward, loss_of, network

OUTSIDE = faults.TRAINED_OUTSIDE
OTHER = faults.OTHER_WEIGHTS
IGNORED = faults.MODEL_IGNORED
X = torch.randn(8, 4, generator=torch.Generator().manual_seed(1))


def fault(own, steps="e0 t1 e1 t2 e2 t3 e3", job=None):
    """Return what the server may read of a script's fault; ``None`` if it has none."""
    try:
        (job or OneClientJob(share=0.5)).run(own, steps)
    except ScriptFaultError as error:
        return error.public
    return None


def loop(model, keep, train, measure=None, **options):
    measure = measure or partial(model, X)
    for epoch in script.rounds(
        model, keep=keep, evaluate=lambda: {"mean": measure().mean(), "num_examples": 8}, **options
    ):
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
def test_other_weights_are_refused(own, expected):
    assert fault(own) == expected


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
    assert fault(own) is None


@pytest.mark.parametrize(
    ("own", "step", "expected"), [(partial(holding, "master"), "t2", IGNORED), (partial(averaged, "ema"), "e1", OTHER)]
)
def test_a_process_that_serves_one_step_notices_as_much(own, step, expected):
    assert fault(own, step, OneClientJob(share=0.5).run(own, "t1")) == expected


def test_testing_an_evaluation_changes_no_result():
    own = partial(averaged, "model")
    assert OneClientJob().run(own, "t1 e1 t2").outcome() == OneClientJob().run(own, "t1 t2").outcome()


def with_buffers(weight, **options):
    model = network(torch.float32)
    model.register_buffer("weights", torch.tensor([1.0, weight]))
    model.register_buffer("common", torch.arange(3.0))
    model.register_buffer("running", torch.tensor(weight))
    model.scale = nn.Parameter(torch.tensor(weight), requires_grad=False)
    model[0].requires_grad_(False).weight.mul_(weight)
    model[3].bias.data.fill_(weight)
    loop(model, [], lambda: model.running.add_(loss_of(model).detach()), **options)


@pytest.mark.parametrize("steps", ["t1", "s1 s2 t3"])
def test_constants_that_the_initial_model_would_replace_are_refused(steps):
    job = OneClientJob().run(partial(with_buffers, 2.0), "")
    with pytest.raises(ScriptFaultError, match=r"model.exclude.*they are scale, weights$"):
        job.run(partial(with_buffers, 2.5), steps)


@pytest.mark.parametrize(
    "own", [partial(with_buffers, 2.000001), partial(with_buffers, 2.5, also_shared=["weights", "scale"])]
)
def test_constants_may_be_rounded_or_declared(own):
    assert fault(own, "t1 t2", OneClientJob().run(partial(with_buffers, 2.0), "")) is None


@pytest.mark.parametrize("weight", [2.0, 2.5])
def test_with_differential_privacy_the_values_of_constants_do_not_matter(weight):
    job = OneClientJob(is_private=True).run(partial(with_buffers, 2.0), "")
    assert fault(partial(with_buffers, weight), "t1", job) == faults.CONSTANTS_UNDECLARED
    assert fault(partial(with_buffers, weight, also_shared=["*"]), "t1", job) is None


def test_arrays_that_are_trained_in_turns_are_no_constants():
    def own():
        arrays = {"even": np.array([2.0, 3.0]), "odd": np.array([4.0, 5.0])}
        for epoch in script.rounds(arrays):
            arrays["odd" if epoch % 2 else "even"] += 1
            epoch.report(1)

    job = OneClientJob().run(own, "t1 t2").run(own, "t3")
    assert [list(array) for array in job.models[3].values()] == [[4, 5], [5, 6]]


def anchored(way):
    """Pull the model towards a copy from before the loop."""
    model, optimizer = start()
    anchor = copy.deepcopy(model).requires_grad_(False)

    def train():
        if way == "filled":
            anchor.load_state_dict(model.state_dict())
        descend(optimizer, model if way == "unused" else lambda x: 2 * model(x) - anchor(x))

    loop(model, [optimizer], train, independent=[anchor] * (way == "declared"))


@pytest.mark.parametrize(
    ("way", "shift", "expected"),
    [
        ("read", 1, faults.STALE_COPY),
        ("read", 0, None),
        ("filled", 1, None),
        ("unused", 1, None),
        ("declared", 1, None),
    ],
)
def test_a_copy_that_lacks_the_model_of_init_from_must_not_be_read(way, shift, expected):
    origin = {name: value.numpy() + shift for name, value in network(torch.float32).state_dict().items()}
    assert fault(partial(anchored, way), "t1 e1 t2", OneClientJob(origin=origin)) == expected


class DeepSpeedEngine(nn.Module):
    """Holds a module, as its namesake does."""

    def __init__(self, module):
        super().__init__()
        self.module = module


@pytest.mark.parametrize("passed", ["engine", "module", "shards"])
def test_deepspeed_is_refused_by_name(passed):
    def own():
        model, _ = start()
        if passed == "shards":
            model[0].weight.ds_id = 0
        engine = None if passed == "shards" else DeepSpeedEngine(model)
        loop(engine if passed == "engine" else model, [], list)

    with pytest.raises(TrainerError, match="DeepSpeed divides the model"):
        OneClientJob().run(own, "")


@pytest.mark.filterwarnings("ignore:FSDP is switching", "ignore::FutureWarning")
@pytest.mark.parametrize("way", ["wrapper", "within the wrapper"])
def test_the_first_fsdp_is_refused_by_name(way, request):
    fsdp = pytest.importorskip("torch.distributed.fsdp")
    torch.distributed.init_process_group("gloo", store=torch.distributed.HashStore(), rank=0, world_size=1)
    request.addfinalizer(torch.distributed.destroy_process_group)

    def own():
        model = network(torch.float32)
        sharded = fsdp.FullyShardedDataParallel(model, device_id=torch.device("cpu"))
        loop(sharded if way == "wrapper" else model, [], list)

    with pytest.raises(TrainerError, match=r"\(FSDP 1\) divides the model"):
        OneClientJob().run(own, "")


def test_a_sharded_teacher_is_allowed():
    def own():
        model, optimizer = start()
        engine = DeepSpeedEngine(nn.Linear(4, 1).requires_grad_(False))
        loop(model, [optimizer], partial(descend, optimizer, lambda x: model(x) - engine.module(x)))

    assert fault(own) is None


def test_a_script_that_adds_the_term_of_fedprox_does_not_double_it():
    def own():
        model = nn.Linear(1, 1, bias=False)
        optimizer = optim.SGD(model.parameters(), 0.1)
        for epoch in script.rounds(model):
            first = model.weight.detach().clone()
            for _ in range(2):
                optimizer.zero_grad()
                (model.weight + epoch.config.proximal_mu / 2 * (model.weight - first).square()).backward()
                optimizer.step()
            epoch.report(1)

    delta = OneClientJob(proximal_mu=3.0).run(own, "t1").results[1].change.delta
    assert delta["weight"].item() == pytest.approx(-0.1 - 0.1 * (1 - 3 * 0.1))


def test_a_dict_whose_name_is_bound_anew_is_refused():
    def own():
        arrays = {"w": np.zeros(2)}
        for epoch in script.rounds(arrays):
            arrays = {"w": arrays["w"] + 1}
            epoch.report(1)

    with pytest.raises(TrainerError, match=r"bound arrays to another object.*arrays.update"):
        OneClientJob().run(own, "t1")


@pytest.mark.slow
@pytest.mark.parametrize(("is_ema", "expected"), [(False, None), (True, OTHER)])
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

    assert fault(own) == expected
    assert len(graphs) == 1
