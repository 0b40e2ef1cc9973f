"""PyTorch modules as clients: the library itself, and whole jobs of real processes."""

import json
import textwrap
from contextlib import chdir
from dataclasses import replace

import numpy as np
import pytest
import torch
from torch import nn
from torchvision.models import resnet18

from fedjob_client.errors import (
    Cancelled,
    GpuAssertError,
    GpuOutOfMemoryError,
    GpuUnavailableError,
    SettingsError,
    TrainerError,
)
from fedjob_client.torch import TorchTrainer
from fedjob_client.trainer import EvalConfig, TrainConfig
from fedjob_protocol._numerics.tensors import decode, encode
from fedjob_protocol.config import Device, Role
from fedjob_protocol.training import Optimizer
from tests.support.repository import ROOT, blocks
from tests.support.runs import fedjob, manifest, write_manifest
from tests.unit.client.builders import a_context

EXAMPLE = ROOT / "examples" / "50-pytorch"


def trainer_of(make, *, device=Device.AUTO, **context):
    class Mine(TorchTrainer):
        def make_model(self):
            return make()

    return Mine(replace(a_context(**context), device=device))


def perceptron():
    return nn.Sequential(nn.Linear(64, 16), nn.ReLU(), nn.Linear(16, 10))


def normalized():
    return nn.Sequential(nn.Linear(64, 16), nn.BatchNorm1d(16), nn.ReLU(), nn.Linear(16, 10))


def half_frozen(kind):
    """Build a network of one type whose first layer is frozen."""
    net = perceptron().to(kind)
    net[0].requires_grad_(False)
    return net


def learn(trainer, *, rounds=3, **config):
    params = trainer.init(7)
    for number in range(1, rounds + 1):
        update = trainer.train(params, TrainConfig(round=number, seed=number, **config))
        params = {name: params[name] + update.delta[name] for name in params}
    return params


def bits(arrays):
    return {name: array.tobytes() for name, array in arrays.items()}


def completed(done):
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout.splitlines()[-1])["status"]


@pytest.mark.parametrize("make", [perceptron, normalized], ids=["plain", "with BatchNorm"])
def test_a_module_learns_the_digits(make):
    trainer = trainer_of(make)
    params = learn(trainer, epochs=3, learning_rate=0.1)
    metrics = trainer.evaluate(params, EvalConfig(round=3))
    assert metrics["accuracy"] > 0.85
    assert metrics["loss"] < 1.0


class LanguageModel(TorchTrainer):
    """Predicts each next token; outputs and targets have a row for each token, not for each sequence."""

    def make_model(self):
        return nn.Sequential(nn.Embedding(16, 8), nn.Linear(8, 16))

    def make_loader(self, split, batch_size, generator):
        tokens = torch.randint(16, (50, 12), generator=torch.Generator().manual_seed(int(split == "test")))
        return torch.utils.data.DataLoader(tokens, batch_size, shuffle=split == "train", generator=generator)

    def forward(self, batch):
        assert len(batch) <= 8
        return self.model(batch[:, :-1]).flatten(0, 1), batch[:, 1:].flatten()


def test_a_language_model_counts_sequences_not_tokens():
    trainer = LanguageModel(a_context())
    update = trainer.train(trainer.init(7), TrainConfig(round=1, batch_size=8))
    assert update.num_examples == trainer.num_examples == 50


def test_the_loss_of_a_language_model_is_that_of_plain_pytorch():
    trainer = LanguageModel(a_context())
    params = trainer.init(7)
    found = trainer.evaluate(params, EvalConfig(round=0, batch_size=8))["loss"]
    tokens = trainer.make_loader("test", 50, None).dataset
    net = trainer.make_model()
    net.load_state_dict({name: torch.from_numpy(array) for name, array in params.items()})
    expected = nn.functional.cross_entropy(net(tokens[:, :-1]).flatten(0, 1), tokens[:, 1:].flatten())
    assert found == pytest.approx(expected.item(), rel=1e-6)
    assert trainer.num_test_examples == 50


@pytest.mark.parametrize(
    "batch",
    [torch.zeros(5, 2), (torch.zeros(5, 2), torch.zeros(10)), {"input_ids": torch.zeros(5, 2), "labels": None}],
    ids=["tensor", "pair", "dict"],
)
def test_examples_are_counted_by_the_first_axis(batch):
    assert trainer_of(perceptron).count(batch) == 5


def test_the_same_seed_gives_the_same_bits():
    first, again = (learn(trainer_of(normalized), rounds=2, learning_rate=0.1) for _ in range(2))
    assert bits(first) == bits(again)
    assert bits(first) != bits(learn(trainer_of(normalized), rounds=1, learning_rate=0.1))


@pytest.mark.parametrize(
    "settings", [("SGD", {"momentum": 0.9}), ("Adam", {"beta1": 0.8}), ("AdamW", {"weightDecay": 0.1})]
)
def test_the_optimizers_of_the_manifest_train(settings):
    name, parameters = settings
    trainer = trainer_of(perceptron)
    optimizer = Optimizer(name=name, parameters=parameters)
    before, after = trainer.init(7), learn(trainer, rounds=1, learning_rate=0.01, optimizer=optimizer)
    assert bits(before) != bits(after)


def test_an_unknown_optimizer_or_parameter_is_reported():
    trainer = trainer_of(perceptron)
    with pytest.raises(SettingsError, match="'Lion' is not known; known: SGD, Adam, AdamW"):
        learn(trainer, optimizer=Optimizer(name="Lion"))
    with pytest.raises(SettingsError, match="SGD has no beta1"):
        learn(trainer, optimizer=Optimizer(name="SGD", parameters={"beta1": 0.9}))


def test_fedprox_keeps_the_model_near_its_starting_point():
    def distance(mu):
        trainer = trainer_of(perceptron)
        update = trainer.train(trainer.init(7), TrainConfig(round=1, learning_rate=0.1, epochs=3, proximal_mu=mu))
        return sum(float(np.square(array).sum()) for array in update.delta.values()) ** 0.5

    free, held, tight = distance(0.0), distance(0.5), distance(5.0)
    assert free > 1.2 * held > 1.2 * 1.2 * tight


def test_one_step_of_fedprox_is_plain_and_the_second_is_pulled_back():
    def after(mu, epochs):
        trainer = trainer_of(perceptron)
        config = TrainConfig(round=1, learning_rate=0.1, epochs=epochs, batch_size=2000, proximal_mu=mu)
        return trainer.train(trainer.init(7), config).delta

    assert bits(after(0.0, 1)) == bits(after(1.0, 1))
    one, two, pulled = after(0.0, 1)["2.weight"], after(0.0, 2)["2.weight"], after(1.0, 2)["2.weight"]
    assert pulled == pytest.approx(two - 0.1 * one, abs=1e-6)


class OwnLoop(TorchTrainer):
    """A typical custom training loop with its own optimizer and schedule."""

    def make_model(self):
        return perceptron()

    def fit(self, config):
        optimizer = torch.optim.SGD(self.model.parameters(), lr=config.learning_rate)
        schedule = torch.optim.lr_scheduler.ExponentialLR(optimizer, 1.0)
        loader = self.make_loader("train", config.batch_size, torch.Generator().manual_seed(config.seed))
        for _ in range(config.epochs):
            for x, y in loader:
                optimizer.zero_grad()
                loss = nn.functional.cross_entropy(self.model(x), y)
                loss.backward()
                optimizer.step()
            schedule.step()
        return len(loader.dataset), {"loss": loss}


@pytest.mark.parametrize("mu", [0.0, 1.0], ids=["FedAvg", "FedProx"])
def test_a_custom_loop_gives_the_same_bits_as_ours(mu):
    config = TrainConfig(round=1, seed=5, epochs=2, learning_rate=0.1, proximal_mu=mu)
    own, ours = OwnLoop(a_context()), trainer_of(perceptron)
    found, expected = (trainer.train(trainer.init(7), config) for trainer in (own, ours))
    assert bits(found.delta) == bits(expected.delta)
    assert found.num_examples == expected.num_examples
    assert isinstance(found.metrics["loss"], float)


def test_a_custom_loop_ends_when_it_is_cancelled():
    def cancelled():
        raise Cancelled("cancelled by the test")

    trainer = OwnLoop(a_context())
    with pytest.raises(Cancelled):
        trainer.train(trainer.init(7), TrainConfig(round=1, check_cancelled=cancelled))


def test_a_loop_that_returns_no_pair_gets_a_clear_error():
    class Silent(OwnLoop):
        def fit(self, config):
            super().fit(config)

    trainer = Silent(a_context())
    with pytest.raises(TrainerError, match=r"fit returned NoneType, expected \(number of examples, metrics\)"):
        trainer.train(trainer.init(7), TrainConfig(round=1))


def test_a_loop_with_data_of_its_own_needs_no_loader():
    assert OwnLoop(a_context(data="own")).num_examples is None


class Head(TorchTrainer):
    """Trains the last layer; the first ones are frozen, with random values."""

    shared = "trainable"

    def make_model(self):
        net = normalized()
        net[:2].requires_grad_(False)
        return net


def test_only_trained_tensors_are_the_model_and_the_rest_is_the_same_at_each_client():
    first, second = Head(a_context(index=0)), Head(a_context(index=1))
    params = first.init(7)
    assert sorted(params) == ["1.running_mean", "1.running_var", "3.bias", "3.weight"]
    assert first.evaluate(params, EvalConfig(round=0)) == second.evaluate(params, EvalConfig(round=0))
    config = TrainConfig(round=1, seed=5, learning_rate=0.1)
    once, again, other = (trainer.train(params, config).delta for trainer in (first, first, second))
    assert once["3.weight"].any()
    assert bits(once) == bits(again) == bits(other)
    assert bits(first.init(7)) == bits(params)


def test_a_model_without_trainable_parameters_is_refused():
    class Frozen(Head):
        def make_model(self):
            return perceptron().requires_grad_(False)

    with pytest.raises(TrainerError, match="shared is 'trainable', and all parameters of Sequential are frozen"):
        Frozen(a_context())


def test_progress_is_reported_after_each_epoch():
    reported = []
    trainer = trainer_of(perceptron)
    config = TrainConfig(round=1, epochs=2, on_epoch=lambda epoch, metrics: reported.append((epoch, sorted(metrics))))
    trainer.train(trainer.init(7), config)
    assert reported == [(1, ["accuracy", "loss"]), (2, ["accuracy", "loss"])]


def test_resnet18_round_trips_bit_for_bit():
    torch.manual_seed(1)
    net = resnet18()
    with torch.no_grad():
        for value in net.buffers():
            value.add_(1)  # running means, variances and counters differ from those of a new module
    expected = {name: value.clone() for name, value in net.state_dict().items()}
    arrays, _ = decode(encode(trainer_of(lambda: net).init(1)))
    trainer = trainer_of(resnet18)
    trainer.load({name: np.array(array) for name, array in arrays.items()})
    found = trainer.model.state_dict()
    floats = {name for name, value in expected.items() if value.is_floating_point()}
    assert floats == set(arrays)
    assert all(torch.equal(found[name], expected[name]) for name in floats)
    counters = set(expected) - floats
    assert len(counters) == 20
    assert all(found[name] == 0 for name in counters)  # they stay at the client: its own are those of a new module


def test_batchnorm_counters_persist_at_the_client():
    trainer = trainer_of(normalized)
    learn(trainer, rounds=2, batch_size=512)
    assert trainer.model[1].num_batches_tracked.item() == 2 * -(-trainer.num_examples // 512)


@pytest.mark.parametrize("kind", [torch.bfloat16, torch.float16, torch.float32, torch.float64], ids=str)
def test_untrained_tensors_keep_their_bits(kind):
    trainer = trainer_of(lambda: half_frozen(kind))
    params = trainer.init(7)
    trained = learn(trainer, rounds=2, learning_rate=0.1)
    frozen = {"0.weight", "0.bias"}
    assert bits({name: params[name] for name in frozen}) == bits({name: trained[name] for name in frozen})
    assert not np.array_equal(params["2.weight"], trained["2.weight"])
    assert trainer.model[0].weight.dtype is kind


def test_a_mean_not_representable_in_bfloat16_leaves_untrained_tensors_unchanged():
    trainer = trainer_of(lambda: half_frozen(torch.bfloat16))
    params = trainer.init(7)
    params["0.weight"] += np.float32(1e-4)  # as after an average: between two values of the type
    update = trainer.train(params, TrainConfig(round=1))
    assert not update.delta["0.weight"].any()


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (lambda params: params.pop("0.bias"), r"missing \['0.bias'\]"),
        (lambda params: params.update({"extra": np.zeros(1, np.float32)}), r"unknown \['extra'\]"),
        (lambda params: params.update({"0.bias": np.zeros(3, np.float32)}), r"'0.bias' has shape \(3,\).*\(16,\)"),
    ],
    ids=["missing", "unknown", "shape"],
)
def test_a_model_of_another_architecture_is_reported(change, message):
    trainer = trainer_of(perceptron)
    params = trainer.init(7)
    change(params)
    with pytest.raises(TrainerError, match=message):
        trainer.train(params, TrainConfig(round=1))


@pytest.mark.skipif(torch.cuda.is_available(), reason="this machine has a GPU")
def test_a_missing_gpu_is_reported():
    with pytest.raises(GpuUnavailableError, match="device is GPU, but PyTorch finds none"):
        trainer_of(perceptron, device=Device.GPU)


def test_a_class_without_a_model_gets_a_clear_error():
    with pytest.raises(TrainerError, match="TorchTrainer has no method make_model"):
        TorchTrainer(a_context())


def test_an_evaluator_announces_no_examples():
    assert trainer_of(perceptron, role=Role.EVALUATOR).num_examples is None


def test_predictions_are_probabilities():
    trainer = trainer_of(perceptron)
    found = trainer.predict(trainer.init(7), np.zeros((3, 64)))
    assert found.shape == (3, 10)
    assert found.sum(axis=1) == pytest.approx(np.ones(3))


def test_the_example_is_short_and_learns(tmp_path):
    code = (EXAMPLE / "digits_net/client.py").read_text(encoding="utf-8")
    assert len([line for line in code.splitlines() if line.strip()]) <= 15
    done = fedjob("run", EXAMPLE / "job.yaml", "--dir", tmp_path / "run", "-o", "json", cwd=tmp_path)
    status = completed(done)
    assert next(item["value"] for item in status["metrics"] if item["name"] == "accuracy") > 0.85


@pytest.fixture
def guide(tmp_path):
    """The guide to PyTorch, whose script, client and manifest are in `tmp_path` beside the clients' files."""
    guide = ROOT / "docs/training/pytorch.md"
    script, client, data = blocks(guide, "python")[:3]
    (tmp_path / "wear.py").write_text(script, encoding="utf-8")
    (tmp_path / "client.py").write_text(client, encoding="utf-8")
    (tmp_path / "job.yaml").write_text(blocks(guide, "yaml")[0], encoding="utf-8")
    with chdir(tmp_path):
        exec(data, {})
    return guide


def test_the_guide_takes_a_script_to_a_job_and_the_model_back_to_the_script(guide, tmp_path, monkeypatch):
    back = blocks(guide, "python")[3]
    typed = [line.split()[1:] for line in blocks(guide, "sh")[0].splitlines()]
    assert [command[0] for command in typed] == ["check", "run", "model"]
    stdouts = {}
    for command in typed:
        done = fedjob(*command, cwd=tmp_path)
        assert done.returncode == 0, done.stderr
        stdouts[command[0]] = done.stdout

    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(str(tmp_path))
    printed = stdouts["run"].partition("as net:\n")[2]
    file = np.load("data/held-out.npz")
    for code in (back, f"net = wear.make_net()\n{textwrap.dedent(printed)}"):
        scope = {"torch": torch}
        exec(f"import wear\n{code}", scope)
        found = scope["net"].eval()(torch.from_numpy(file["x"])).argmax(1).numpy()
        assert np.mean(found == file["y"]) > 0.9


def test_the_objective_of_the_guide_is_a_metric_of_the_trainers_own_evaluation(guide, tmp_path):
    own = blocks(guide, "python")[4].partition("    ...\n")[2]
    with (tmp_path / "client.py").open("a", encoding="utf-8") as file:
        file.write(own)
    with (tmp_path / "wear.py").open("a", encoding="utf-8") as file:
        file.write("\n\ndef mean_error(net, path):\n    return 0.25 if 'held-out' in str(path) else 1.0\n")
    objective = "spec.objective={metric: mae, mode: Min}"
    done = fedjob("run", "job.yaml", "--set", "spec.rounds=1", "--set", objective, "-o", "json", cwd=tmp_path)
    assert [(item["name"], item["value"]) for item in completed(done)["metrics"]] == [("mae", 0.25)]


def test_the_code_of_the_readme_runs_twice_to_the_same_digest(tmp_path):
    (code,) = [block for block in blocks(ROOT / "images/client/README.md", "python") if "import torch" in block]
    (tmp_path / "my_trainer.py").write_text(code, encoding="utf-8")
    job = manifest(
        "readme",
        rounds=2,
        model={"name": "mine"},
        data={"name": "digits", "partition": {"scheme": "IID"}},
        clientGroups=[{"name": "clients", "replicas": 2, "trainer": "my_trainer:MyTrainer"}],
    )
    file = write_manifest(tmp_path, job)
    digests = {
        completed(fedjob("run", file, "--dir", tmp_path / name, "-o", "json", cwd=tmp_path))["model"]["digest"]
        for name in ("first", "second")
    }
    assert len(digests) == 1


def test_untrained_resnet18_layers_keep_their_bits_through_a_whole_job(tmp_path):
    (tmp_path / "vision.py").write_text(
        "import torch\n"
        "from torchvision.models import resnet18\n"
        "from fedjob_client.torch import TorchTrainer\n"
        "class Mine(TorchTrainer):\n"
        "    def make_model(self):\n"
        "        net = resnet18(num_classes=10).to(torch.bfloat16)\n"
        "        for name, value in net.named_parameters():\n"
        "            value.requires_grad_(name.startswith('fc.'))\n"
        "        return net\n"
        "    def forward(self, batch):\n"
        "        x, y = batch\n"
        "        return self.model(x.reshape(-1, 1, 8, 8).repeat(1, 3, 4, 4).to(torch.bfloat16)), y\n",
        encoding="utf-8",
    )
    job = manifest(
        "vision",
        rounds=2,
        model={"name": "resnet18"},
        data={"name": "digits", "partition": {"scheme": "IID"}, "maxTrainSamples": 32},
        training={"epochs": 1, "batchSize": 16, "learningRate": 0.1},
        evaluation={"modes": []},
        clientGroups=[{"name": "clients", "replicas": 2, "trainer": "vision:Mine"}],
    )
    file = write_manifest(tmp_path, job)
    completed(fedjob("run", file, "--dir", tmp_path / "run", "-o", "json", cwd=tmp_path))
    checkpoints = tmp_path / "run" / "aggregator" / "checkpoints"
    first, last = (decode((checkpoints / f"round-{number:06}.safetensors").read_bytes())[0] for number in (1, 2))
    changed = {name for name in first if first[name].tobytes() != last[name].tobytes()}
    averaged = {name for name in first if name.startswith("fc.") or "running_" in name}
    assert changed == averaged
    frozen = last["conv1.weight"]
    assert frozen.any()
    assert not (frozen.view(np.uint32) & 0xFFFF).any()  # still values of bfloat16
    net = resnet18(num_classes=10)
    net.load_state_dict({name: torch.from_numpy(np.array(array)) for name, array in last.items()}, strict=False)
    assert all(torch.equal(torch.from_numpy(np.array(last[name])), net.state_dict()[name]) for name in last)


def test_a_model_is_pulled_as_a_pytorch_file(tmp_path):
    completed(fedjob("run", EXAMPLE / "job.yaml", "--dir", tmp_path / "run", "--set", "spec.rounds=1", "-o", "json",
                     cwd=tmp_path))  # fmt: skip
    done = fedjob("model", "pull", tmp_path / "run", "--format", "pt", "--file", tmp_path / "m.pt", cwd=tmp_path)
    assert done.returncode == 0, done.stderr
    loaded = torch.load(tmp_path / "m.pt", weights_only=True)
    expected = decode((tmp_path / "run/aggregator/checkpoints/round-000001.safetensors").read_bytes())[0]
    assert loaded.keys() == expected.keys()
    assert all(np.array_equal(loaded[name].numpy(), array) for name, array in expected.items())


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (torch.OutOfMemoryError("CUDA out of memory. Tried to allocate 20.00 GiB"), GpuOutOfMemoryError),
        (RuntimeError("CUDA error: device-side assert triggered"), GpuAssertError),
    ],
)
def test_gpu_errors_are_classified(error, expected):
    class Broken(TorchTrainer):
        def make_model(self):
            return perceptron()

        def forward(self, batch):
            raise error

        def outputs(self, inputs):
            raise error

    trainer = Broken(a_context())
    params = trainer.init(7)
    for call in (
        lambda: trainer.train(params, TrainConfig(round=1)),
        lambda: trainer.evaluate(params, EvalConfig(round=1)),
        lambda: trainer.predict(params, np.zeros((3, 64))),
    ):
        with pytest.raises(expected):
            call()
