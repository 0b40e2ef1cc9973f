"""The member's work for a round or a statistic, if the job's trainer runs in a pod.

The member checks the task against the site's rules, lets the pod compute, charges the privacy budget, and checks the
answer. The survey needs no trainer, so it stays here.
"""

import logging
from dataclasses import dataclass, replace

from typing_extensions import override

from fedjob_agent._pods import answers
from fedjob_agent._pods.conversation import Call
from fedjob_agent._pods.failures import invalid_answer
from fedjob_agent._pods.training_pod import TrainingPod
from fedjob_client._baseline.kept import KeptRound, rounds_of
from fedjob_client._differential.budget import Receipt
from fedjob_client._differential.records import with_receipt
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._pods.messages import Outcome
from fedjob_client._pods.pod_job import NOWHERE
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._remote import shared_memory
from fedjob_client._tasks.answering_site import AnsweringSite
from fedjob_client._tasks.metrics import MetricsRecorder
from fedjob_client._tasks.training import budget_of
from fedjob_client._tasks.work import RoundWork, StatisticWork, Work
from fedjob_client._training.encoding import EncodedUpdate
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.training import TrainingProgress
from fedjob_client._training.wrappers import first_preparation, prepare
from fedjob_client.errors import SettingsError
from fedjob_protocol._messages.client_api import EvaluationView
from fedjob_protocol._messages.report_privacy import disclosed
from fedjob_protocol._numerics.tensors import MAX_HEADER_BYTES
from fedjob_protocol._privacy.accountant import record_steps
from fedjob_protocol._privacy.settings import PrivacyUnit, differential
from fedjob_protocol._steps.api import StepTask

_log = logging.getLogger(__name__)


def pod_work(pod: TrainingPod, site: SitePolicy, recorder: MetricsRecorder, task: StepTask) -> Work:
    """Return the work for a task."""
    kind = PodStatistic if task.destination is None else PodRound
    return kind(task, site, recorder, pod)


class PodRound(RoundWork):
    """Lets a pod compute the initial model, or an update."""

    def __init__(self, task: StepTask, site: SitePolicy, recorder: MetricsRecorder, pod: TrainingPod) -> None:
        super().__init__(task, site, recorder, observe=lambda *_: None)
        self._pod = pod

    @override
    def _update(self, job: Loaded, task: StepTask, model: LoadedModel | None) -> EncodedUpdate:
        if task.round == 0:
            return self._initial(job, task, model)
        assert model is not None
        prepare(job.trainer, model.preparation)
        self.progress.round = task.round
        receipts: dict[int, Receipt] = {}
        call = Call(
            task=task, model=model, progress=self.progress, max_bytes=answers.largest_update(job, model, self._site)
        )
        has_noise = differential(job.config.privacy, PrivacyUnit.RECORD) is not None
        if has_noise:
            call = replace(call, charge=lambda examples: receipts.update({examples: _charge(job, task, examples)}))
        outcome, payload = _ask(self._pod, job, call)
        update = answers.update_of(job, outcome, payload, model)
        report = job.provenance.added_to(update.report, task.round)
        report = disclosed(report, job.config.privacy)
        if not has_noise:
            return replace(update, report=report)
        if (receipt := receipts.get(update.examples)) is None:
            raise invalid_answer("it has not charged its training to the privacy budget")
        return with_receipt(replace(update, report=report), receipt)

    def _initial(self, job: Loaded, task: StepTask, given: LoadedModel | None) -> EncodedUpdate:
        preparation = first_preparation(job.trainer, given, task.preparation)
        prepare(job.trainer, preparation)
        limit = self._site.limits.max_model_bytes
        call = Call(task=task, model=given, progress=self.progress, max_bytes=limit + MAX_HEADER_BYTES)
        outcome, payload = _ask(self._pod, job, call)
        return answers.initial_model(outcome, payload, preparation)


class PodStatistic(StatisticWork):
    """Lets a pod evaluate, and answers all other statistics itself."""

    def __init__(self, task: StepTask, site: SitePolicy, recorder: MetricsRecorder, pod: TrainingPod) -> None:
        super().__init__(task, site, recorder)
        self._pod = pod

    @override
    def _answering(self, job: Loaded, task: StepTask, model: LoadedModel | None) -> AnsweringSite:
        return _PodSite(job, self._site, task, model, self._recorder, self._pod, self.progress)


@dataclass(frozen=True, slots=True)
class _PodSite(AnsweringSite):
    pod: TrainingPod
    progress: TrainingProgress

    @override
    def _evaluation(self) -> EvaluationView:
        job = self.job
        assert self.model is not None
        self.check_metrics()
        prepare(job.trainer, self.model.preparation)
        if job.table is not None:
            job.table.check_evaluated_rows()
        outcome, _ = _ask(self.pod, job, Call(task=self.task, model=self.model, progress=self.progress))
        if outcome.comparison and job.config.keeps_comparison:
            self._keep(outcome.comparison, self.model)
        return answers.evaluation(job, self.policy, self.task, outcome, tells_words=self.pod.tells_words)

    def _keep(self, comparison: KeptRound, model: LoadedModel) -> None:
        """Store the comparison with a model trained alone for ``fedjob-client compare``."""
        config = self.job.config
        folder = self.job.context.state_folder  # <state directory>/<job>/<client>
        assert folder is not None
        known = {"job": config.job_name, "job_uid": config.job_uid, "site": config.name, "round": self.task.round}
        rounds = rounds_of(folder.parents[1], config.job_uid, config.index, self.job.keeper.settings.job_digest)
        try:
            rounds.store(comparison.model_copy(update=known | {"digest": model.digest}))
        except OSError as error:  # the job must not learn of it
            _log.warning("round %d: the comparison cannot be stored: %s", self.task.round, error)


def _ask(pod: TrainingPod, job: Loaded, call: Call) -> tuple[Outcome, memoryview]:
    answer = pod.step(replace(call, task=_without_addresses(call.task)), call.progress.check_cancelled)
    take_facts(job, pod)
    return answer


def take_facts(job: Loaded, pod: TrainingPod) -> None:
    """Adopt the columns, the fingerprints of code and the sharding that a job's pod has found; raise `DiskError`."""
    facts = pod.facts
    if facts.is_sharded:
        shared_memory.create_on_disk(job.context.state_folder)
    shared_memory.use_disk(is_sharded=facts.is_sharded)
    if job.context.column_order and facts.columns:
        job.context.column_order.found = facts.columns
    of_code = facts.provenance.model_dump(include={"trainer_fingerprint", "algorithm_fingerprint"})
    fingerprints = dict.fromkeys(("trainer_fingerprint", "algorithm_fingerprint")) | of_code
    job.provenance.told = job.provenance.told.model_copy(update=fingerprints)


def _without_addresses(task: StepTask) -> StepTask:
    """Return a task without the server's addresses, and without the token for another job's model."""
    origin = task.origin
    destination = task.destination
    if origin is not None:
        origin = origin.model_copy(update={"model_url": NOWHERE, "token": origin.token and "-", "authority": None})
    if destination is not None:
        destination = destination.model_copy(update={"upload_url": NOWHERE, "failure_url": NOWHERE})
    hidden = {"origin": origin, "initial": None, "destination": destination, "sum_url": task.sum_url and NOWHERE}
    return task.model_copy(update=hidden)


def _charge(job: Loaded, task: StepTask, examples: int) -> Receipt:
    """Write a training to the ledgers. Its cost follows from the task and the pod's number of examples."""
    training = task.config
    settings = differential(job.config.privacy, PrivacyUnit.RECORD)
    assert training is not None
    assert settings is not None
    if training.local_steps:
        raise SettingsError("training.localSteps: differential privacy for records needs whole epochs; use epochs")
    return budget_of(job, settings).charge(task.round, *record_steps(examples, training.batch_size, training.epochs))
