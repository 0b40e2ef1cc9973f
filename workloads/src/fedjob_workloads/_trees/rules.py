"""A model with an algorithm of its own, such as trees: the settings that it would ignore."""

from collections.abc import Iterator
from typing import Final

from pydantic.alias_generators import to_camel

from fedjob_operator._api.objective import reversed_objective
from fedjob_operator._api.problems import Problem, field_names
from fedjob_operator._api.resolve import algorithm_title, built_in_model
from fedjob_operator._api.spec import FederatedJobSpec, Training
from fedjob_protocol._registry.builtin import MODELS
from fedjob_protocol._registry.model_traits import DEFAULT_STRATEGY, MODEL_OF_ALGORITHM

_PARAMETERS: Final = "spec.model.parameters"
_INSTEAD: Final = {
    "learning_rate": f"set {_PARAMETERS}.learningRate instead",
    "learning_rate_schedule": f"its rate is constant: set {_PARAMETERS}.learningRate instead",
    "epochs": "the number of trees is spec.rounds",
    "parameters": f"its settings are in {_PARAMETERS}",
}
_OF_XGBOOST: Final = {
    **dict.fromkeys(("n_estimators", "num_boost_round", "trees"), "spec.rounds"),
    **dict.fromkeys(("eta", "learning_rate"), "learningRate"),
    **dict.fromkeys(("lambda", "reg_lambda"), "l2"),
    "max_depth": "depth",
    "max_bin": "bins",
    "early_stopping_rounds": "spec.stop.patienceRounds",
}
_RULED_ELSEWHERE: Final = frozenset(
    {"gradient_accumulation", "local_baseline", "local_steps", "mixed_precision", "update_type", "vectorize"}
)
"""Other rules refuse these, and not only for trees."""


def pairing_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the problems of a strategy that does not go with the model. The other rules would only repeat them."""
    name, own = spec.strategy.name, built_in_model(spec).algorithm
    if own and name not in (own, DEFAULT_STRATEGY):
        found = f"{algorithm_title(spec)} has its own algorithm, {own}, and cannot use {name}"
        yield Problem("spec.strategy.name", f"{found}; remove spec.strategy")
    elif not own and name in MODEL_OF_ALGORITHM:
        model = MODEL_OF_ALGORITHM[name]
        remedy = f"set spec.model.name to {model} and name no trainer, or use another strategy"
        yield Problem("spec.strategy.name", f"{name} works only with the built-in model {model}; {remedy}")


def foreign_names(spec: FederatedJobSpec) -> list[Problem]:
    """Return the parameters of trees that have the names of other libraries, each with ours."""
    names = [name for name in spec.model.parameters if name in _OF_XGBOOST and built_in_model(spec).is_forest]
    return [Problem(f"{_PARAMETERS}.{name}", f"unknown field; set {_OF_XGBOOST[name]} instead") for name in names]


def ignored_settings(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the settings without an effect. The API server fills in defaults, so a written one looks like none."""
    if not built_in_model(spec).algorithm:
        return
    title, known = algorithm_title(spec), field_names(MODELS[spec.model.name])
    for name, field in Training.model_fields.items():
        if (value := getattr(spec.training, name)) and value != field.default and name not in _RULED_ELSEWHERE:
            found = f"{title} has no optimizer at the sites"
            yield Problem(f"spec.training.{to_camel(name)}", f"{found}; {_INSTEAD.get(name, 'remove it')}")
    for name in spec.strategy.parameters:
        remedy = f"move it to {_PARAMETERS}" if name in known else "remove it"
        yield Problem(f"spec.strategy.parameters.{name}", f"{title} has all its settings in one place; {remedy}")
    groups = {f"spec.clientGroups[{index}]": group.data for index, group in enumerate(spec.client_groups)}
    for path, data in {"spec": spec.data, **groups}.items():
        if data and (data.parameters or {}).get("classWeights"):
            yield Problem(f"{path}.data.parameters.classWeights", f"{title} counts all rows alike; remove it")
    if problem := reversed_objective(spec):  # other jobs only warn, since they ran in earlier releases
        yield Problem("spec.objective.mode", problem)
    if spec.evaluation.gpus:
        yield Problem("spec.evaluation.gpus", f"{title} uses no GPU; remove it")
