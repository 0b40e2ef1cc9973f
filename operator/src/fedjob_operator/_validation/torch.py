"""Refuse ``mixedPrecision``, ``gradientAccumulation`` and ``maxGradNorm`` in a job that would ignore them.

Only the training loop of a `TorchTrainer` follows these settings. The check runs before a job is accepted. A custom
trainer passes it, and the job warns later if the trainer has not read them.
"""

from collections.abc import Iterator

from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import has_flower_app
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.workload import built_in_model_name, rules_of
from fedjob_protocol._privacy.settings import PrivacyUnit, differential


def torch_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield a problem for each of these settings that is set, but would have no effect."""
    cause = _why_ignored(spec)
    if cause is None:
        return
    if spec.training.mixed_precision:
        yield Problem("spec.training.mixedPrecision", f"{cause}; remove it")
    if spec.training.gradient_accumulation:
        yield Problem("spec.training.gradientAccumulation", f"{cause}; remove it")
    if spec.training.max_grad_norm:
        yield Problem("spec.training.maxGradNorm", f"{cause}; remove it")


def _why_ignored(spec: FederatedJobSpec) -> str | None:
    has_built_in_trainer = built_in_model_name(spec) is not None
    if has_built_in_trainer and not rules_of(spec).uses_torch:
        return f"is for pretrained models and TorchTrainer, not for the model {spec.model.name}"
    if has_flower_app(spec):
        return "does not reach the training loop of a Flower app"
    if differential(spec.privacy, PrivacyUnit.RECORD):
        return "does not work with differential privacy for records, which has its own training loop"
    return None
