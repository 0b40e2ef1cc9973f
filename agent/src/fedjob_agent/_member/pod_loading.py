"""Load a member's job without importing its code: a training pod does that, and takes the trainer's place."""

import os
from typing import Any, cast

import yaml
from typing_extensions import override

from fedjob_agent._pods.answers import without_names
from fedjob_agent._pods.kubernetes.launcher import launcher_for
from fedjob_agent._pods.training_pod import TrainingPod
from fedjob_agent._pods.work import take_facts
from fedjob_client._datasets.offer import offer_of
from fedjob_client._lifecycle.keeper import StateSettings
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._lifecycle.loader import job_digest
from fedjob_client._lifecycle.model_signature import MeaningTracker
from fedjob_client._lifecycle.provenance import ProvenanceTracker
from fedjob_client._pods.messages import Load
from fedjob_client._pods.state import StoredState
from fedjob_client._policy.examples import ExampleOffer
from fedjob_client._policy.mandate import Mandate
from fedjob_client._program.loading import JobLoader
from fedjob_client._tasks.training import open_ledgers
from fedjob_client._training.personal import Store
from fedjob_client._training.surveyed import NotSurveyedError
from fedjob_client.settings import Settings
from fedjob_client.trainer import ClientContext, Trainer, TrainerFactory
from fedjob_protocol._kubernetes.pods.gpus import device_in_pod
from fedjob_protocol._records.model_signature import Meaning
from fedjob_protocol.config import ClientConfig, DataConfig


def pod_of(mandate: Mandate) -> TrainingPod:
    """Return the pod of a member's job, which has not started yet; raise `ClientError`."""
    return TrainingPod(mandate, launcher_for(mandate, os.environ))


def load_in_pod(config: ClientConfig, settings: Settings, mandate: Mandate, pod: TrainingPod) -> Loaded:
    """Start a job's pod, and return the member's side of the job. This waits without a limit; raises `ClientError`."""
    loader = _MemberLoader(config, settings, pod)
    folder = loader.state_folder(config)
    assert folder is not None
    pod.load(_request(config, settings, mandate), StoredState(folder))
    try:
        loaded = loader.load(config)
        loaded.meaning = _ToldMeaning(pod)
        take_facts(loaded, pod)
        open_ledgers(loaded, may_create=True)
    except BaseException:
        pod.cancel()
        raise
    return loaded


def _request(config: ClientConfig, settings: Settings, mandate: Mandate) -> Load:
    """Return all that the pod learns of the site: the path and the rules of one data set."""
    offer = offer_of(config.data)
    device = device_in_pod(config.device, mandate.analysis.gpus or 0)
    return Load(
        config=config.model_copy(update={"data": config.data.model_copy(update={"parameters": {}}), "device": device}),
        parameters=yaml.safe_dump(dict(config.data.parameters), sort_keys=False),
        offer=None if isinstance(offer, ExampleOffer) else offer,
        example_offer=offer if isinstance(offer, ExampleOffer) else None,
        statistics=settings.site.statistics,
        report=settings.site.report,
        threads=settings.threads_for(config),
    )


class _MemberLoader(JobLoader):
    def __init__(self, config: ClientConfig, settings: Settings, pod: TrainingPod) -> None:
        self._pod = pod
        super().__init__(config, settings)
        self.profile.keeps_nothing = True

    @override
    def _track(self, config: ClientConfig, data: DataConfig) -> ProvenanceTracker:
        return ProvenanceTracker(config, data, self._settings, of_code=False)

    @override
    def _import_code(self, config: ClientConfig) -> TrainerFactory:
        return lambda: self._pod

    @override
    def _state_settings(self, config: ClientConfig, context: ClientContext, layers: Store) -> StateSettings:
        return StateSettings(job_digest=job_digest(config))  # without a folder, since reading a state unpickles it

    @override
    def _new_trainer(
        self, config: ClientConfig, store: Store, context: ClientContext, meaning: MeaningTracker
    ) -> Trainer:
        if self._pod.facts.needs_survey and context.dataset is None:
            raise NotSurveyedError("the trainer needs the survey")
        return cast("Trainer", self._pod)  # `pod_work` calls its `step`, and none of a trainer's methods


class _ToldMeaning(MeaningTracker):
    """Has the classes and the base that the pod's trainer has announced."""

    def __init__(self, pod: TrainingPod) -> None:
        super().__init__(hides_names=True)
        self._pod = pod

    @override
    def announced(self, trainer: Any) -> Meaning | None:
        return without_names(self._pod.facts.meaning)
