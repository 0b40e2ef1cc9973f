"""Run the steps of a job with ``localBaseline`` in one process, with the work that a client's runner does."""

import os
from dataclasses import dataclass, field
from unittest import mock

import numpy as np

from fedjob_client._host.clients import HostedClients
from fedjob_client._policy.policy import NO_SITE
from fedjob_client._program.service import load_job
from fedjob_client._tasks.metrics import MetricsRecorder
from fedjob_client._tasks.work import RoundWork, StatisticWork
from fedjob_client._training.baseline_files import read_alone
from fedjob_client._training.model_files import LoadedModel
from fedjob_client.settings import Settings
from fedjob_protocol._numerics.seeds import init_seed, training_seed
from fedjob_protocol._numerics.tensors import decode
from fedjob_protocol._records.local_baseline import BaselineConfig
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol._tables.summary import SURVEYED, Question, SurveyedSite
from fedjob_workloads._tables.survey.pooling import pool

URL = "http://127.0.0.1:1/unused"
DIGEST = f"sha256:{'0' * 64}"
DESTINATION = {"term": 1, "attempt": 1, "bootId": "b", "uploadUrl": URL, "failureUrl": URL, "deadlineSeconds": 9}


@dataclass
class Outcome:
    models: list = field(default_factory=list)
    """The bits of the federated model after each round."""
    views: dict = field(default_factory=dict)
    """The last evaluation of each client."""
    alone: dict = field(default_factory=dict)
    model: LoadedModel | None = None

    @property
    def baselines(self):
        return {index: view.baseline for index, view in self.views.items()}

    @property
    def lone_bits(self):
        return {index: params and bits(params) for index, params in self.alone.items()}


def bits(params):
    return {name: array.tobytes() for name, array in params.items()}


class Clients:
    """The clients of ``config.hosts``. ``place`` is process or host; with ``restarts``, each step has new ones."""

    def __init__(self, config, folder, place="process", *, restarts=False, site=NO_SITE):
        self.config, self.folder, self.place, self.restarts, self.site = config, folder, place, restarts, site
        self.indices, self.programs, self.recorder = range(config.hosts or 1), {}, MetricsRecorder()

    def call(self, index, function, **arguments):
        key, settings = index if self.place == "process" else "host", Settings(state_dir=self.folder)
        with mock.patch.dict(os.environ):
            if self.restarts or key not in self.programs:
                is_host = self.place == "host"
                self.programs[key] = (HostedClients if is_host else load_job)(
                    self.config if is_host else self.config.of_client(index), settings
                )
            return self.programs[key].call(index, function, **arguments)

    def step(self, index, model, number, **fields):
        origin = model and {"round": model.round, "digest": DIGEST, "modelUrl": URL}
        task = StepTask(job_uid=self.config.job_uid, round=number, clients=(index,), origin=origin, **fields)
        parts = task, self.site, self.recorder
        work = RoundWork(*parts, lambda *_: None) if task.destination else StatisticWork(*parts)
        preparation = model.preparation if model else None
        return self.call(index, lambda job: work.compute(job, task, model), step=work.step, preparation=preparation)

    def initial(self):
        preparation = None
        if self.config.data.name in SURVEYED:
            summaries = [self.call(index, lambda job: job.trainer.summary(Question())) for index in self.indices]
            sites = [SurveyedSite(client=at, name=f"s{at}", summary=each) for at, each in enumerate(summaries)]
            findings, preparation = pool(sites, None if self.config.trainer else self.config.model.name)
            assert preparation, findings
        seed = init_seed(seed=self.config.seed)
        update = self.step(0, None, 0, destination=DESTINATION, seed=seed, preparation=preparation)
        return LoadedModel(digest=DIGEST, round=0, params=_arrays(update), preparation=preparation)

    def train(self, index, model, **training):
        number = model.round + 1
        seeds = {index: training_seed(seed=self.config.seed, round_number=number, index=index)}
        config = {"batchSize": 8, "learningRate": 0.05 / number} | training
        return _arrays(self.step(index, model, number, destination=DESTINATION, config=config, seeds=seeds))

    def evaluate(self, index, model):
        return self.step(index, model, model.round, purpose="Evaluation")["evaluation"]

    def run(self, rounds=3, *, attempts=1, skips=(), **training):
        """Average the updates of all clients, but for the pairs of round and client in ``skips``."""
        model, outcome = self.initial(), Outcome()
        for number in range(1, rounds + 1):
            for _ in range(attempts):
                updates = [self.train(at, model, **training) for at in self.indices if (number, at) not in skips]
            params = {name: at + np.mean([each[name] for each in updates], 0) for name, at in model.params.items()}
            model = LoadedModel(digest=DIGEST, round=number, params=params, preparation=model.preparation)
            outcome.models.append(bits(params))
            for _ in range(attempts):
                outcome.views = {index: self.evaluate(index, model) for index in self.indices}
        for index, baseline in outcome.baselines.items():
            if baseline and baseline.metrics:
                outcome.alone[index] = read_alone(self.folder / self.config.job_uid, index)
        outcome.model = model
        return outcome


def _arrays(update):
    return dict(decode(b"".join(update.blocks))[0])


def assert_same_everywhere(config, folder, **training):
    """Assert that the setting changes no federated bit, and that its results depend on no process; return them."""
    own = config.model_copy(update={"baseline": BaselineConfig()})
    plain, expected = Clients(config, folder / "plain").run(**training), Clients(own, folder / "own").run(**training)
    assert expected.models == plain.models
    assert [view.metrics for view in expected.views.values()] == [view.metrics for view in plain.views.values()]
    assert all(expected.alone.get(index) for index in expected.views), expected.baselines
    for place, restarts, attempts in (("process", True, 1), ("process", False, 2), ("host", False, 2)):
        clients = Clients(own, folder / f"{place}-{restarts}", place, restarts=restarts)
        found = clients.run(attempts=attempts, **training)
        assert found.models == plain.models, (place, restarts)
        assert (found.lone_bits, found.baselines) == (expected.lone_bits, expected.baselines), (place, restarts)
    return expected
