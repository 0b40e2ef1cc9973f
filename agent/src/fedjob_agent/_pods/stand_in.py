"""The member's stand-ins for a trainer that runs in a pod.

Routes, guards and the audit log inspect a job's trainer. They get these objects, which repeat the pod's `Facts`. For a
table, images or texts, the member wraps them as usual, so the survey and the site's rules on rows stay with it.
"""

from typing import Any, NoReturn

from typing_extensions import override

from fedjob_agent._pods.training_pod import TrainingPod
from fedjob_client._adapter import Adapted, Adapter
from fedjob_client._lifecycle.model_signature import MeaningTracker
from fedjob_client._training.surveyed import NotSurveyedError
from fedjob_client.trainer import ClientContext, Params, TrainConfig
from fedjob_protocol._records.model_signature import Meaning


class StandIn(Adapted):
    """Has the attributes of the pod's trainer. Its steps go through `PodRound` and `PodStatistic`."""

    def __init__(self, pod: TrainingPod, context: ClientContext) -> None:
        if pod.facts.needs_survey and context.dataset is None:
            raise NotSurveyedError("the trainer needs the survey")
        self._pod = pod

    @property
    def num_examples(self) -> int | None:
        """The number of training examples, if the trainer tells it."""
        return self._pod.facts.examples

    @property
    def backend(self) -> str:
        """The device of the pod's trainer."""
        return self._pod.facts.backend

    @override
    def __adapter__(self) -> Adapter:
        return Adapter(keeps_nothing=True, only_reads=self._pod.facts.only_reads, halves=self._pod.facts.halves)

    def init(self, seed: int) -> NoReturn:
        """Refuse, since only the pod computes."""
        raise NotImplementedError

    def train(self, params: Params, config: TrainConfig) -> NoReturn:
        """Refuse, since only the pod computes."""
        raise NotImplementedError


class ToldMeaning(MeaningTracker):
    """Has the classes and the base that the pod's trainer has announced."""

    def __init__(self, pod: TrainingPod) -> None:
        super().__init__(hides_names=True)
        self._pod = pod

    @override
    def announced(self, trainer: Any) -> Meaning | None:
        return without_names(self._pod.facts.meaning)


def without_names(meaning: Meaning | None) -> Meaning | None:
    """Return a signature as a site may tell it: without the hashes of single classes, which could be guessed."""
    if meaning is None or meaning.classes is None:
        return meaning
    checks = tuple(check[:4] for check in meaning.classes.checks)
    return meaning.model_copy(update={"classes": meaning.classes.model_copy(update={"tags": None, "checks": checks})})
