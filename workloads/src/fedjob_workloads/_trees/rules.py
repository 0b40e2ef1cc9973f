"""The operator's rules for the spec of a job with boosted trees.

Trees have all their settings in ``spec.model.parameters``, so the settings of gradient descent are refused rather than
ignored. The operator and the command line ask `RULES` when they validate a manifest, and when they choose a job's
resulting model.
"""

from collections.abc import Iterator, Mapping
from typing import Any, Final

from pydantic.alias_generators import to_camel
from typing_extensions import override

from fedjob_operator._api.problems import Problem, comparable_name, field_names
from fedjob_operator._api.resolve import algorithm_title, data_sections
from fedjob_operator._api.spec import FederatedJobSpec, Training
from fedjob_operator._api.workload import WorkloadRules
from fedjob_protocol._registry.builtin import MODELS
from fedjob_protocol._registry.training_defaults import training_defaults

_PARAMETERS: Final = "spec.model.parameters"
_TRAINING_REMEDIES: Final = {
    "learning_rate": f"set {_PARAMETERS}.learningRate instead",
    "learning_rate_schedule": f"its rate is constant: set {_PARAMETERS}.learningRate instead",
    "epochs": "the number of trees is spec.rounds",
    "parameters": f"its settings are in {_PARAMETERS}",
}
_XGBOOST_NAMES: Final = {
    **dict.fromkeys(("n_estimators", "num_boost_round", "trees"), "spec.rounds"),
    **dict.fromkeys(("eta", "learning_rate"), "learningRate"),
    **dict.fromkeys(("lambda", "reg_lambda"), "l2"),
    "max_depth": "depth",
    "max_bin": "bins",
    "early_stopping_rounds": "spec.stop.patienceRounds",
}
_RULED_ELSEWHERE: Final = frozenset(
    {
        "gradient_accumulation",
        "local_baseline",
        "local_steps",
        "max_grad_norm",
        "mixed_precision",
        "update_type",
        "vectorize",
    }
)
"""The fields of ``spec.training`` that the engine's rules refuse already."""


class TreeRules(WorkloadRules):
    """The rules for jobs with the model ``trees``."""

    preloaded_modules = (
        "fedjob_workloads._trees.boosting.preloaded",
        "fedjob_workloads._trees.algorithm",
        "fedjob_workloads._trees.trainer",
        "fedjob_workloads._tables.reading.preloaded",
    )

    @override
    def model_parameter_problems(self, spec: FederatedJobSpec, /) -> Iterator[Problem]:
        """Yield the parameters that have XGBoost's names, each with ours."""
        for name in spec.model.parameters:
            if name in _XGBOOST_NAMES:
                yield Problem(f"{_PARAMETERS}.{name}", f"unknown field; set {_XGBOOST_NAMES[name]} instead")

    @override
    def setting_problems(self, spec: FederatedJobSpec, /) -> Iterator[Problem]:
        title = algorithm_title(spec)
        for name in _changed_training_fields(spec.training):
            remedy = _TRAINING_REMEDIES.get(name, "remove it")
            yield Problem(f"spec.training.{to_camel(name)}", f"{title} has no optimizer at the sites; {remedy}")
        model_parameters = field_names(MODELS[spec.model.name])
        for name in spec.strategy.parameters:
            remedy = f"move it to {_PARAMETERS}" if name in model_parameters else "remove it"
            yield Problem(f"spec.strategy.parameters.{name}", f"{title} has all its settings in one place; {remedy}")
        for path, data in data_sections(spec).items():
            if data.parameters and data.parameters.get("classWeights"):
                yield Problem(f"{path}.parameters.classWeights", f"{title} counts all rows alike; remove it")

    @override
    def missing_classes_remedy(self, parameters: Mapping[str, Any], /) -> str | None:
        if _has_numeric_label(parameters):
            return None
        return f"{super().missing_classes_remedy(parameters)}; to predict a number, list the label in numeric"


RULES: Final = TreeRules()


def _changed_training_fields(training: Training) -> Iterator[str]:
    """Yield the fields that the user has changed. Kubernetes fills in the defaults, so those cannot be refused."""
    default_rate = training_defaults(None, {}, training.optimizer)["learning_rate"]
    for name, field in Training.model_fields.items():
        value = getattr(training, name)
        is_changed = value and value != (default_rate if name == "learning_rate" else field.default)
        if is_changed and name not in _RULED_ELSEWHERE:
            yield name


def _has_numeric_label(parameters: Mapping[str, Any]) -> bool:
    """Return whether ``data.parameters`` list the label among the numeric columns."""
    numeric_columns = parameters.get("numeric")
    if not isinstance(numeric_columns, list | tuple):
        return False
    label = comparable_name(str(parameters.get("label")))
    return any(comparable_name(str(column)) == label for column in numeric_columns)
