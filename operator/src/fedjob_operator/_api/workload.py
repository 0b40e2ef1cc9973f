"""The questions about a spec that a workload answers in its ``rules.py``.

A workload is a kind of job with its own folder in `fedjob_workloads`. It subclasses `WorkloadRules`, overrides the
answers that differ from those of plain federated training, and names an instance ``RULES``. Validation, the builder of
pods and the command line get that instance from `rules_of`. All methods are pure.
"""

from collections.abc import Iterable, Mapping
from typing import Any, ClassVar, Literal

from fedjob_operator._api.problems import Problem
from fedjob_operator._api.spec import FederatedJobSpec, built_in_model_name
from fedjob_operator._api.types import Document
from fedjob_protocol._privacy.settings import Privacy
from fedjob_protocol._registry.builtin import WORKLOAD_OF_ALGORITHM
from fedjob_protocol._registry.model_traits import MODEL_OF_ALGORITHM
from fedjob_protocol._registry.workloads import part_of_job
from fedjob_protocol.training import OPTIMIZERS
from fedjob_protocol.wire import Message

TrainingSetting = Literal["localBaseline", "localSteps", "vectorize"]


class WorkloadRules:
    """A workload's rules for specs, pods and models. The defaults serve the jobs without a workload."""

    uses_torch: ClassVar[bool] = False
    """True if its trainer is a `TorchTrainer`. Its pods then get the PyTorch image, and it has mixed precision."""
    preloaded_modules: ClassVar[tuple[str, ...]] = ()
    """The modules that a local run imports before it forks any program, since aggregators need them too."""
    yields_model: ClassVar[bool] = True
    """False if its checkpoints only hold the state of an analysis, which nothing can predict with or start from."""
    optimizers: ClassVar[Mapping[str, type[Message]]] = OPTIMIZERS
    """The parameters of each optimizer that ``spec.training.optimizer`` may name."""
    refused_settings: ClassVar[Mapping[TrainingSetting, str]] = {}
    """Messages for the fields of ``spec.training`` that this workload never accepts. They replace the general messages
    of the validation, which still appends its remedy to the one for ``vectorize``."""

    def model_parameter_problems(self, _spec: FederatedJobSpec, /) -> Iterable[Problem]:
        """Return problems of ``spec.model.parameters``. If there are any, those of their schema are not shown."""
        return ()

    def data_set_problems(self, _spec: FederatedJobSpec, /) -> Iterable[Problem]:
        """Return a problem for each data set that the model cannot read. Jobs with custom images are not asked."""
        return ()

    def setting_problems(self, _spec: FederatedJobSpec, /) -> Iterable[Problem]:
        """Return the other problems of a spec. They are listed before those that follow from the algorithm's traits."""
        return ()

    def data_parameter_problems(self, _parameters: Mapping[str, Any], /) -> Iterable[tuple[str, str]]:
        """Return the name and the message of each refused entry in the ``data.parameters`` of a job or a group."""
        return ()

    def privacy_problems(self, _spec: FederatedJobSpec, _privacy: Privacy, /) -> Iterable[Problem]:
        """Return what a private job has to state about the workload's data sets, since no site will tell it."""
        return ()

    def missing_classes_remedy(self, _parameters: Mapping[str, Any], /) -> str | None:
        """Return the advice for a private job whose ``data.parameters`` list no classes; ``None`` if it needs none."""
        return "list them here, or set positive"

    def client_pod(self, pod_spec: Document, /) -> Document:
        """Return the spec of a pod that runs the workload's trainer. The user's template is applied afterwards."""
        return pod_spec

    def modules_after_torch(self, _spec: FederatedJobSpec, /) -> list[str]:
        """Return the libraries on top of PyTorch that a local run imports once, before it forks the clients."""
        return []

    def planned_rounds(self, spec: FederatedJobSpec, /) -> int | None:
        """Return the number of rounds that progress is measured against; ``None`` if it is not known in advance."""
        return spec.rounds


def rules_of(spec: FederatedJobSpec) -> WorkloadRules:
    """Return the rules of a job's workload. If an invalid spec mixes two workloads, its model decides."""
    # This imports the workload's rules.py and returns its RULES; the defaults if no workload has either name.
    return part_of_job("rules", WorkloadRules, built_in_model_name(spec), independent_strategy(spec))


def strategy_rules_of(spec: FederatedJobSpec) -> WorkloadRules:
    """Return the same rules as `rules_of`, except that the strategy decides if an invalid spec mixes two workloads."""
    strategy = independent_strategy(spec)
    if strategy in WORKLOAD_OF_ALGORITHM:
        return part_of_job("rules", WorkloadRules, None, strategy)  # without the model, which would take precedence
    return rules_of(spec)


def independent_strategy(spec: FederatedJobSpec) -> str | None:
    """Return the name of the strategy; ``None`` if it is the algorithm that a built-in model brings along.

    Naming such a strategy without its model must not select that model's workload.
    """
    return None if spec.strategy.name in MODEL_OF_ALGORITHM else spec.strategy.name
