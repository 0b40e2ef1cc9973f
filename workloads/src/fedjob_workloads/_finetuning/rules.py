"""The operator's rules for the spec and the pods of a job that fine-tunes a pretrained model.

Each such model reads one data set, ``images`` or ``texts``. The operator and the command line ask `RULES` when they
validate a manifest and build pods. An *external* group has clients that other sites run. Its data are not checked,
since each site's policy says what they are.
"""

from collections.abc import Iterable, Iterator, Mapping
from typing import ClassVar, Final

from typing_extensions import override

from fedjob_operator._api.examples import job_traits
from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import built_in_data, built_in_model, client_privacy, data_name_path
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._api.workload import WorkloadRules
from fedjob_protocol._messages.group_data import united_parameters
from fedjob_protocol._registry.builtin import MODELS, PretrainedParameters
from fedjob_protocol._tables.summary import IMAGES, TEXTS
from fedjob_protocol.config import DataOverride
from fedjob_protocol.training import OPTIMIZERS, AdamParameters, Precision
from fedjob_protocol.wire import Message
from fedjob_workloads._finetuning.base_storage import with_room_for_base


class FineTuningRules(WorkloadRules):
    """The rules for jobs with a pretrained model."""

    uses_torch = True
    optimizers: ClassVar[Mapping[str, type[Message]]] = {**OPTIMIZERS, "AdamW": AdamParameters}
    client_pod = staticmethod(with_room_for_base)

    @override
    def data_set_problems(self, spec: FederatedJobSpec, /) -> Iterator[Problem]:
        needed = built_in_model(spec).data_set
        for path, name in _named_data_sets(spec).items():
            if name not in (None, needed):
                message = f"{spec.model.name} needs the data set {needed}, not {name}; use that, or another model"
                yield Problem(f"{path}.name", message)

    @override
    def setting_problems(self, spec: FederatedJobSpec, /) -> Iterable[Problem]:
        yield from dict.fromkeys(_label_problems(spec))  # without the duplicates from groups that share spec.data
        yield from _precision_problems(spec)

    @override
    def modules_after_torch(self, spec: FederatedJobSpec, /) -> list[str]:
        """Return the libraries that are worth importing ahead of time, once PyTorch is loaded."""
        modules = ["transformers.modeling_utils"]
        if built_in_model(spec).data_set == IMAGES:
            modules.append("timm")
        if spec.model.parameters.get("lora") is not None:
            modules.append("peft")
        return modules


RULES: Final = FineTuningRules()


def pretrained_settings(job: FederatedJob) -> PretrainedParameters | None:
    """Return ``model.parameters`` if all clients of the job fine-tune a base with a built-in model."""
    is_built_in_pretrained = job_traits(job).data_set is not None
    if not is_built_in_pretrained:
        return None
    settings = MODELS[job.spec.model.name].model_validate(job.spec.model.parameters)
    assert isinstance(settings, PretrainedParameters)
    return settings


def _named_data_sets(spec: FederatedJobSpec) -> dict[str, str | None]:
    """Return the data sets that the built-in trainer gets, by the path of the section that names them."""
    names = {}
    for index, group in enumerate(spec.client_groups):
        if group.external is None and group.trainer is None:
            names[data_name_path(index, group)] = built_in_data(spec, group)
    if spec.evaluation.data and spec.client_groups[0].trainer is None:  # the evaluator has the first group's trainer
        names["spec.evaluation.data"] = spec.evaluation.data.name
    return names


def _precision_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield a problem if the training's precision does not fit a base of 16 bits."""
    lora = spec.model.parameters.get("lora")
    base_type = lora.get("baseType", lora.get("base_type")) if isinstance(lora, Mapping) else None
    precision = spec.training.mixed_precision
    path = "spec.training.mixedPrecision"
    if base_type == Precision.FLOAT16 and precision is not Precision.FLOAT16:
        yield Problem(
            path, "with lora.baseType Float16, small gradients vanish without a scaled loss; set it to Float16"
        )
    elif base_type == Precision.BFLOAT16 and precision is Precision.FLOAT16:
        yield Problem(path, "is Float16, but the model computes in its lora.baseType BFloat16; remove it")


def _label_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield a problem for each group whose label or classes do not suit the model."""
    model = built_in_model(spec)
    title = f"the model {spec.model.name}"
    for index, group in enumerate(spec.client_groups):
        if group.external or built_in_data(spec, group) != model.data_set:
            continue
        path = f"{data_name_path(index, group)}.parameters"
        parameters = united_parameters(spec.data, group.data or DataOverride())
        has_label = parameters.get("label") is not None
        if model.generates_text:
            if has_label:
                yield Problem(f"{path}.label", f"{title} learns no label; remove it")
        elif model.data_set == TEXTS and not has_label:
            yield Problem(f"{path}.label", f"{title} needs it; name the column of the classes")
        elif client_privacy(spec) and not parameters.get("classes"):
            remedy = "with secure aggregation or differential privacy no site tells its labels, so list them here"
            yield Problem(f"{path}.classes", f"missing; {remedy}")
