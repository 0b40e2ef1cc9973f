"""In a training pod: load the job and compute its steps, with the same code as a client that holds its own trainer."""

import logging
import os
import threading
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

import yaml
from typing_extensions import override

from fedjob_client._adapter import adapter_of
from fedjob_client._baseline.kept import rounds_of
from fedjob_client._datasets.offer import OfferedData
from fedjob_client._differential.budget import Receipt
from fedjob_client._differential.mechanism import Mechanism
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._lifecycle.loader import TrainerLoader
from fedjob_client._lifecycle.provenance import ProvenanceTracker
from fedjob_client._nodes.following import follow
from fedjob_client._pods.messages import Follow, Install, Load, Node, Outcome, PodFacts
from fedjob_client._policy.job_code import installed, outline_of
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._policy.stored_bundle import bundle_file
from fedjob_client._remote.shared_memory import uses_disk
from fedjob_client._tasks.answering_site import evaluate_for
from fedjob_client._tasks.training import check_support
from fedjob_client._tasks.work import state_step, update_for
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.training import TrainingProgress, announced_examples, trainer_backend
from fedjob_client._training.wrappers import table_of
from fedjob_client.errors import RefusedError
from fedjob_client.settings import Settings
from fedjob_protocol._runtime.environment import (
    FIRST_NODE_VARIABLE,
    NODE_KEY_VARIABLE,
    NODE_RANK_VARIABLE,
    PACKAGES_VARIABLE,
)
from fedjob_protocol._runtime.process import EXIT_FATAL, exit_now
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol._user_code.imports import ImportCertainty
from fedjob_protocol._user_code.settings import FETCHED_VARIABLE
from fedjob_protocol.config import ClientConfig, DataConfig

NOWHERE: Final = "https://agent.invalid"
"""Stands for each address of the job's server, which a pod cannot reach."""

_log = logging.getLogger(__name__)


class MissingLibrariesError(RefusedError):
    """The job's code imports libraries that the image lacks."""

    def __init__(self, names: Sequence[str]) -> None:
        super().__init__(f"code: the image lacks {', '.join(names)}")
        self.names = tuple(names)


@dataclass(frozen=True, slots=True)
class Answered:
    """An outcome with its payload."""

    outcome: Outcome
    blocks: tuple[memoryview, ...] = ()


class _PodLoader(TrainerLoader):
    @override
    def _track(self, config: ClientConfig, data: DataConfig) -> ProvenanceTracker:
        return ProvenanceTracker(config, data, self._settings, of_data=False)  # the member has the key for those

    @override
    def _is_approved(self) -> bool:
        return True


class PodJob:
    """The job of a pod, below the folder ``root``. ``charge`` stands for the site's ledgers."""

    def __init__(self, root: Path, charge: Callable[[int, Mechanism], Receipt]) -> None:
        self._root = root
        self._charge = charge
        self._site = SitePolicy()
        self._loaded: Loaded | None = None
        self.facts: PodFacts | None = None
        """The trainer as its last successful call has left it."""
        self.bundle = bundle_file(root)
        self.arrivals = root / "_state"
        """The folder for the state's files, which come before the job."""

    def place_state(self, config: ClientConfig, part: str = "") -> Path:
        """Move the files that have arrived to the client's folder, or to a ``part`` of it, and return that."""
        folder = self._root / config.job_uid / f"client-{config.index}" / part
        folder.parent.mkdir(parents=True)
        if self.arrivals.exists():
            self.arrivals.rename(folder)
        return folder

    def install(self, request: Install) -> Answered:
        """Install the `bundle`, and check that its code fits the image; raise `ClientError`."""
        installation = installed(self.bundle, request.digest, self._root / "_installed")
        self.bundle.unlink()
        paths = (path for path in installation.code.rglob("*") if path.is_file())
        files = {path.relative_to(installation.code).as_posix(): path.read_bytes() for path in paths}
        code = outline_of(files, request.config)
        if missing := code.missing(ImportCertainty.CERTAIN, installation.packages):
            raise MissingLibrariesError(missing)
        code.check_files()
        os.environ[FETCHED_VARIABLE] = str(installation.code)
        os.environ[PACKAGES_VARIABLE] = str(installation.packages)
        return Answered(Outcome(restarts=installation.is_for_program))

    def load(self, request: Load) -> Answered:
        """Import the job's code and create its trainer; raise `ClientError`."""
        config = request.config.model_copy(update={"data": _data_of(request)})
        if code := os.environ.get(FETCHED_VARIABLE):
            os.chdir(code)
            config = config.model_copy(update={"trainer_path": code})
        if request.node:
            _become(request.node)
        self._site = SitePolicy(statistics=request.statistics, report=request.report)
        # With the address of a server, the loader treats the client as a site's.
        settings = Settings(state_dir=self._root, threads=request.threads, site=self._site, server_urls=(NOWHERE,))
        loaded = _PodLoader(config, settings).load(config)
        loaded.charge = self._charge
        check_support(loaded)
        self.facts = _facts_of(loaded)
        self._loaded = loaded
        return Answered(Outcome())

    def follow(self, request: Follow) -> Answered:
        """Run the ranks that the first pod asks for, until this pod ends."""
        if code := os.environ.get(FETCHED_VARIABLE):
            os.chdir(code)
        _become(request.node)
        threading.Thread(target=_follow_or_exit, name="follower", daemon=True).start()
        return Answered(Outcome())

    def answer(self, task: StepTask, model: LoadedModel | None, progress: TrainingProgress) -> Answered:
        """Compute a round or an evaluation, and store the trainer's state."""
        job = self._loaded
        assert job is not None
        compute = self._evaluate if task.destination is None else _round
        answered = job.call(
            job.config.index,
            lambda _: compute(job, task, model, progress),
            step=state_step(task),
            columns=task.columns,
            preparation=model.preparation if model and task.round else None,
        )
        self.facts = _facts_of(job)
        return answered

    def _evaluate(self, job: Loaded, task: StepTask, model: LoadedModel | None, _: TrainingProgress) -> Answered:
        assert model is not None
        view = evaluate_for(job, self._site, task, model)
        config = job.config
        kept = rounds_of(self._root, config.job_uid, config.index, job.keeper.settings.job_digest).read()
        comparison = next((item for item in kept if item.round == task.round), None)
        return Answered(Outcome(evaluation=view, comparison=comparison))


def _become(node: Node) -> None:
    os.environ[NODE_RANK_VARIABLE] = str(node.rank)
    os.environ[FIRST_NODE_VARIABLE] = node.first
    os.environ[NODE_KEY_VARIABLE] = node.key


def _follow_or_exit() -> None:
    try:
        follow(os.environ)
    except BaseException:  # noqa: BLE001 - logged; the first pod would otherwise wait for this one in vain
        _log.exception("this pod cannot follow the first")
        exit_now(EXIT_FATAL)


def _round(job: Loaded, task: StepTask, model: LoadedModel | None, progress: TrainingProgress) -> Answered:
    update = update_for(job, task, model, progress)
    return Answered(Outcome(examples=update.examples, report=update.report), update.blocks)


def _data_of(request: Load) -> DataConfig:
    fields = dict(request.config.data) | {"parameters": yaml.safe_load(request.parameters)}
    offer = request.example_offer or request.offer
    return OfferedData.model_construct(**fields, offer=offer) if offer else DataConfig.model_construct(**fields)


def _facts_of(job: Loaded) -> PodFacts:
    trainer = job.trainer
    order = job.context.column_order
    adapter = adapter_of(trainer)
    return PodFacts.model_validate(
        {
            "needs_survey": table_of(trainer) is not None,
            "examples": announced_examples(trainer),
            "backend": trainer_backend(trainer),
            "is_sharded": uses_disk(),
            "columns": order.found if order else None,
            "meaning": job.meaning.announced(trainer),
            "provenance": job.provenance.told,
            "halves": adapter.halves if adapter.only_reads else {},
            "only_reads": adapter.only_reads,
        }
    )
