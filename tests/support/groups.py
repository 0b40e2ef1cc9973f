"""Compute the updates of a round in one process, with and without ``training.vectorize``, and without a network."""

import os
from unittest import mock

import numpy as np
import pytest

from fedjob_client._host.clients import HostedClients
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._program.service import load_job
from fedjob_client._tasks.machine import TrainerFailed
from fedjob_client._tasks.metrics import MetricsRecorder
from fedjob_client._tasks.trainer_thread import Worker
from fedjob_client._tasks.turns import Turns
from fedjob_client._tasks.vectorized_round import GroupWork
from fedjob_client._tasks.work import RoundWork
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._vectorize.group import Group
from fedjob_client.builtin import BuiltinTrainer, make_model
from fedjob_client.data.dataset import Dataset, Split
from fedjob_client.settings import Settings
from fedjob_client.trainer import TrainConfig
from fedjob_protocol._numerics.grid import Grids
from fedjob_protocol._numerics.tensors import TensorSchema
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol.config import Device

URL = "http://127.0.0.1/unused"
DESTINATION = {"term": 1, "attempt": 1, "bootId": "a", "uploadUrl": URL, "failureUrl": URL, "deadlineSeconds": 60}


def process(config, folder=None):
    """Load a host, or a single client if the config has no ``hosts``."""
    with mock.patch.dict(os.environ):
        settings = Settings(state_dir=folder)
        return Turns(HostedClients(config, settings) if config.hosts else load_job(config, settings), None, Worker())


def updates(turns, base, training, *, clients=None, number=1, **model):
    """Return each client's update or failure."""
    clients = list(turns.clients.indices if clients is None else clients)
    origin = {"round": number - 1, "digest": "sha256:" + "a" * 64, "modelUrl": URL}
    fields = {"origin": origin, "destination": DESTINATION, "config": training, "clients": clients}
    seeds = {client: 100 * number + client for client in clients}
    if "updateType" in training:
        fields["sumRule"] = {"scaleBits": 30, "weighting": "Examples", "participants": 3}
        model["metadata"] = Grids.first(8, TensorSchema.of_arrays(base), (), is_shared=True).metadata(base)
    task = StepTask.model_validate({"jobUid": "job-1", "round": number, "seeds": seeds, **fields})
    loaded = LoadedModel(digest=origin["digest"], round=number - 1, params=base, **model)
    work = (GroupWork if training.get("vectorize") else RoundWork)(
        task, SitePolicy(), MetricsRecorder(), lambda *_: None
    )
    found = {}
    with mock.patch.dict(os.environ):
        while missing := [client for client in clients if client not in found]:
            if isinstance(work, GroupWork):
                found |= work.compute_group(turns, task, loaded, missing, lambda: None)
            else:
                found[missing[0]] = _in_loop(turns, work, task, loaded, missing[0])
    return {client: each if isinstance(each, TrainerFailed) else each[0] for client, each in found.items()}


def _in_loop(turns, work, task, model, client):
    def compute(job):
        work.progress = type(work.progress)()
        return work.compute(job, task, model), None

    return turns.take(client, work.title, lambda: turns.clients.call(client, compute, step=work.step))


def digests(found):
    """Return what has to be equal in all packings."""
    return {client: (each.digest, each.examples, each.report.metrics) for client, each in found.items()}


def dense_trainers(name, sizes, *, device=Device.CPU, features=5, **parameters):
    """Return the trainers of a built-in model with these numbers of random examples."""

    def trainer(index, size):
        generator, classes = np.random.default_rng(index), {"linear": None, "poisson": None, "logistic": 2}.get(name, 3)
        x = generator.normal(size=(size + 9, features)).astype(np.float32)
        y = generator.integers(0, classes or 4, size=len(x))
        y = y if classes else y.astype(np.float64)
        dataset = Dataset.of(Split(x=x[9:], y=y[9:]), Split(x=x[:9], y=y[:9]), num_classes=classes)
        return BuiltinTrainer(make_model(name, parameters), dataset, device=device)

    return [trainer(*each) for each in enumerate(sizes)]


def random_model(trainer):
    """Return parameters that are not zero."""
    generator = np.random.default_rng(0)
    return {name: generator.normal(0, 0.3, at.shape).astype(at.dtype) for name, at in trainer.init(0).items()}


def together(trainers, base, places=None, **settings):
    """Train some of the trainers as one group; the seed of each is its place."""
    group = Group(trainers[0], base, TrainConfig(round=1, **settings))
    places = range(len(trainers)) if places is None else places
    return group.train([group.lane(trainers[at], TrainConfig(round=1, seed=at, **settings)) for at in places])


def assert_like_the_loop(trainers, base, reference=None, **settings):
    """Assert that a group gives what each trainer, or its counterpart in ``reference``, gives in its loop."""
    stack = together(trainers, base, **settings)
    for at, trainer in enumerate(reference or trainers):
        told = []
        config = TrainConfig(round=1, seed=at, on_epoch=lambda _, each: told.append(each), **settings)  # noqa: B023
        update = trainer.train(base, config)
        for name, array in update.params.items():
            np.testing.assert_allclose(stack.deltas[name][at], array - base[name], rtol=1e-3, atol=2e-5)
        assert stack.examples[at] == update.num_examples
        assert {stack.step_sizes[at]} == set((update.step_sizes or {"": 0}).values())
        assert stack.metrics[at] == pytest.approx(update.metrics, rel=1e-4)
        for metrics, expected in zip(stack.epochs[at], told, strict=True):
            assert metrics.keys() == expected.keys()
            np.testing.assert_allclose([*map(metrics.get, expected)], [*expected.values()], rtol=1e-4)


def assert_independent(trainers, base, **settings):
    """Assert that a client's bits are the same alone, in another place, and beside others."""
    whole, count = together(trainers, base, **settings), len(trainers)
    for places in (*([at] for at in range(count)), range(count)[::-1], range(1, count, 2)):
        part = together(trainers, base, places, **settings)
        for row, at in enumerate(places):
            assert all(part.deltas[name][row].tobytes() == whole.deltas[name][at].tobytes() for name in base)
            assert part.epochs[row] == whole.epochs[at]
