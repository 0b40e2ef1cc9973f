"""Neither the loader's workers nor gradient checkpointing change a bit of a pretrained model's update."""

import os
from dataclasses import replace
from functools import cache
from types import SimpleNamespace

import pytest
import torch

from fedjob_client.errors import ColumnError, GpuOutOfMemoryError
from fedjob_client.trainer import EvalConfig, TrainConfig, make_trainer
from fedjob_protocol.config import Device
from fedjob_workloads._finetuning.trainers import image_classifier, workers
from tests.adapters import test_pretrained, tiny_bases
from tests.adapters.test_pretrained import IMAGE, LANGUAGE, TEXT, dataset

pytestmark = pytest.mark.filterwarnings("ignore:This DataLoader will create")  # about machines with one core
CONFIG = TrainConfig(round=1, seed=3, epochs=2, batch_size=4, learning_rate=0.01, optimizer={"name": "Adam"})
slow = pytest.mark.slow


@pytest.fixture(scope="module")
def base(tmp_path_factory):
    return cache(lambda kind: str(tiny_bases.write_base(kind, tmp_path_factory.mktemp(kind))))


@pytest.fixture
def trainer_of(monkeypatch):
    def on_gpu(factory, context):
        return make_trainer(factory, replace(context, device=Device.GPU))

    monkeypatch.setattr(test_pretrained, "make_trainer", on_gpu)
    return test_pretrained.trainer_of


def assert_same(one, other):
    assert any(array.any() for array in one.delta.values())
    assert one.delta.keys() == other.delta.keys()
    assert [name for name, array in one.delta.items() if array.tobytes() != other.delta[name].tobytes()] == []
    assert (one.metrics, one.num_examples) == (other.metrics, other.num_examples)


def run_out_of_memory(trainer, at_calls):
    """Let some calls of the loss fail, when the training has already changed weights and statistics."""
    calls = []

    def loss(outputs, targets):
        calls.append(None)
        if len(calls) in at_calls:
            raise torch.OutOfMemoryError("CUDA out of memory")
        return type(trainer).loss(trainer, outputs, targets)

    trainer.loss = loss


def kept_bytes(trainer, params, config):
    """Return an update, and the size of the activations that its forward passes have kept."""
    sizes = []
    with torch.autograd.graph.saved_tensors_hooks(
        lambda kept: sizes.append(kept.nbytes) or kept.detach(), lambda kept: kept
    ):
        return trainer.train(params, config), sum(sizes)


@pytest.mark.parametrize(
    ("name", "kind", "lora", "precision"),
    [
        (TEXT, "bert", None, None),
        pytest.param(IMAGE, "timm", None, None, marks=slow),
        pytest.param(LANGUAGE, "llama", {"baseType": "Float16"}, "Float16", marks=slow),
        pytest.param(IMAGE, "timm", {}, "Float16", marks=slow),
        pytest.param(IMAGE, "vit", {}, None, marks=slow),
        pytest.param(TEXT, "gpt2", {}, None, marks=slow),
        pytest.param(TEXT, "llama", None, None, marks=slow),
        pytest.param(LANGUAGE, "gpt2", None, "Float16", marks=slow),
    ],
)
def test_out_of_memory_a_training_recomputes_and_gives_the_same_bits(base, trainer_of, name, kind, lora, precision):
    items, labels = (tiny_bases.pictures if name == IMAGE else tiny_bases.texts)(8)
    sizes = {"imageSize": 40} if kind == "timm" else {}
    trainer = trainer_of(
        name, dataset(items, None if name == LANGUAGE else labels), base=base(kind), lora=lora, **sizes
    )
    params = trainer.init(0)
    config = TrainConfig(**dict(vars(CONFIG)) | {"mixed_precision": precision})
    plain, plain_bytes = kept_bytes(trainer, params, config)
    run_out_of_memory(trainer, {3})
    assert_same(plain, trainer.train(params, config))
    later, later_bytes = kept_bytes(trainer, params, config)
    assert_same(plain, later)
    assert later_bytes < 0.8 * plain_bytes


def test_if_recomputing_does_not_help_the_error_names_the_settings(base, trainer_of):
    trainer = trainer_of(TEXT, dataset(*tiny_bases.texts(8)), base=base("bert"))
    run_out_of_memory(trainer, {1, 2})
    with pytest.raises(GpuOutOfMemoryError, match=r"too little memory left; lower training\.batchSize"):
        trainer.train(trainer.init(0), CONFIG)


class Noted(list):
    """Images that leave a file for each process that reads one. The last can become unreadable."""

    folder = None
    is_damaged = False

    def __getitem__(self, row):
        (self.folder / str(os.getpid())).touch()
        if self.is_damaged and row == len(self) - 1:
            raise ColumnError("data: an image is cut off")
        return super().__getitem__(row)


@pytest.fixture
def pictures(tmp_path):
    items, labels = tiny_bases.pictures(15)
    noted = Noted(items)
    noted.folder = tmp_path
    return noted, labels


def use_workers(monkeypatch, count):
    monkeypatch.setattr(image_classifier, "affordable_workers", lambda **_: count)


@pytest.mark.parametrize(
    ("kind", "steps"), [("resnet", None), pytest.param("timm", 6, marks=slow), pytest.param("vit", None, marks=slow)]
)
def test_workers_give_the_same_bits(base, trainer_of, pictures, monkeypatch, tmp_path, kind, steps):
    trainer = trainer_of(IMAGE, dataset(*pictures), base=base(kind))
    trainer.evaluation_rows = 4
    params = trainer.init(0)
    config = TrainConfig(**dict(vars(CONFIG)) | {"local_steps": steps})
    results = []
    for count in (0, 2):
        use_workers(monkeypatch, count)
        update = trainer.train(params, config)
        results.append((update, trainer.evaluate(params, EvalConfig(round=1)), torch.rand(1).item()))
    (plain, *plain_rest), (parallel, *parallel_rest) = results
    assert_same(plain, parallel)
    assert plain_rest == parallel_rest
    assert len([*tmp_path.iterdir()]) == 1 + 2 * 3  # this process, and the workers of two epochs and an evaluation


def test_the_client_prepares_a_batch_that_a_worker_cannot_deliver(base, trainer_of, pictures, monkeypatch):
    def full(_tensor):
        raise RuntimeError("unable to allocate shared memory: No space left on device")

    trainer = trainer_of(IMAGE, dataset(*pictures), base=base("resnet"))
    params = trainer.init(0)
    plain = trainer.train(params, CONFIG)
    use_workers(monkeypatch, 1)
    with monkeypatch.context() as patch:
        patch.setattr(torch.Tensor, "share_memory_", full)
        assert_same(plain, trainer.train(params, CONFIG))
    pictures[0].is_damaged = True
    with pytest.raises(ColumnError) as raised:
        trainer.train(params, CONFIG)
    assert raised.value.public == "data: an image is cut off"


@pytest.mark.parametrize(
    ("changes", "expected"),
    [({}, 8), ({"gpus": 2}, 14), ({"batches": 9}, 2), ({"batch_pixels": 50_000_000}, 2), ({"batch_bytes": 1 << 29}, 0)],
)
def test_the_number_of_workers_follows_from_cores_and_memory(monkeypatch, changes, expected):
    monkeypatch.setattr(workers, "usable_cores", lambda: 16)
    monkeypatch.setattr(workers, "memory_limits", lambda: [8 * 10**9 if "batch_pixels" in changes else 10**11])
    monkeypatch.setattr(workers.os, "sysconf", lambda _: 1 << 20)
    monkeypatch.setattr(workers.tempfile, "gettempdir", lambda: "scratch")
    monkeypatch.setattr(workers.shutil, "disk_usage", lambda _: SimpleNamespace(free=1 << 30))
    epoch = {"gpus": 1, "batches": 100, "batch_pixels": 10**6, "batch_bytes": 10**6}
    assert workers.affordable_workers(**epoch | changes) == expected
