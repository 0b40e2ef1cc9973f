"""Hold the job in a manifest to a site's policy, for ``fedjob-client check``, before any server sends it.

A site may not have the operator's package, which has the whole schema of a manifest. So this file reads only the fields
that reach a client, and builds the configuration that the first client of each group would get.
"""

import logging
from collections.abc import Iterator
from contextlib import contextmanager
from functools import partial
from pathlib import Path
from typing import Any, Final

from pydantic import Field, ValidationError, model_validator

from fedjob_agent._policy.listed import check_listed
from fedjob_agent._policy.placement import pods_for
from fedjob_client._policy.admission import permitted
from fedjob_client._policy.job_policy import JobPolicy, with_image
from fedjob_client._policy.policy import SitePolicy
from fedjob_client.errors import ClientError, RefusedError, SettingsError
from fedjob_protocol._codes.errors import Refusal
from fedjob_protocol._codes.validation_errors import first_error
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._kubernetes.pods.needs import Needs
from fedjob_protocol._messages.group_data import effective_data
from fedjob_protocol._policy.script_commands import processes_per_node, several_nodes
from fedjob_protocol._privacy.accountant import MAX_TRAININGS
from fedjob_protocol._privacy.group_training import GroupAmount, if_unequal
from fedjob_protocol._privacy.settings import Privacy, secure_aggregation
from fedjob_protocol._registry.algorithm_traits import parameters_for_sites
from fedjob_protocol._registry.builtin import STRATEGIES
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._registry.references import module_of
from fedjob_protocol._steps.parameters import field_errors
from fedjob_protocol._storage.yaml_files import YamlError, read_manifest
from fedjob_protocol.aggregator_api import DEFAULT_MAX_MODEL_BYTES, StrategySettings
from fedjob_protocol.config import (
    ClientConfig,
    DataConfig,
    DataOverride,
    DataSpec,
    Device,
    ModelConfig,
    NodeCount,
    ScriptArguments,
    TorchrunProcesses,
)
from fedjob_protocol.training import GroupTraining, TrainingSettings
from fedjob_protocol.wire import Answer, Name

_log = logging.getLogger(__name__)

MAX_GROUPS: Final = 100
"""More than a job may have; the data are read once for each."""


class _Part(Answer):
    """A part of a manifest, in which a field with ``null`` counts as absent."""

    @model_validator(mode="before")
    @classmethod
    def _without_nulls(cls, fields: Any) -> Any:
        if not isinstance(fields, dict):
            return fields
        return {name: value for name, value in fields.items() if value is not None}


class _Model(_Part, ModelConfig, extra="ignore"):
    max_bytes: int = DEFAULT_MAX_MODEL_BYTES


class _Data(_Part, DataSpec, extra="forbid"):
    pass


class _Strategy(_Part, StrategySettings, extra="ignore"):
    pass


class _Training(_Part, TrainingSettings, extra="ignore"):
    pass


class _GroupTraining(_Part, GroupTraining, extra="forbid"):
    pass


class _External(_Part):
    federation: str | None = None
    project: str | None = None


class _Group(_Part, extra="allow"):
    """A group of clients. A further field needs no line here if `ClientConfig` has it under the same name."""

    name: Name
    external: _External = _External()
    image: str | None = None
    gpus: int | None = None
    resources: Needs | None = None
    trainer: str | None = None
    args: ScriptArguments = ()
    torchrun_processes: TorchrunProcesses | None = None
    nodes: NodeCount | None = None
    device: Device = Device.AUTO
    data: DataOverride | None = None
    training: _GroupTraining = _GroupTraining()

    def further_fields(self) -> dict[str, Any]:
        """Return the undeclared fields that reach a client. Only a job's own pods get ``stateless``."""
        given = self.model_extra or {}
        fields = ClientConfig.model_fields.items()
        return {name: given[field.alias] for name, field in fields if field.alias in given and name != "stateless"}


class _Spec(_Part):
    rounds: Any = None
    """Only a `Plan` needs it."""
    seed: int = 0
    model: _Model
    data: _Data | None = None
    training: _Training = _Training()
    strategy: _Strategy = _Strategy()
    privacy: Privacy | None = None
    client_groups: tuple[_Group, ...] = Field(min_length=1, max_length=MAX_GROUPS)


class _Manifest(_Part):
    spec: _Spec


class Plan(Answer):
    """The settings that decide how many steps a client trains, and so what it spends of a privacy budget."""

    rounds: int = Field(ge=1, le=MAX_TRAININGS)
    training: TrainingSettings


class UnlistedError(RefusedError):
    """The policy would allow a job, but does not list its analysis."""

    def __init__(self, message: str, allowed: ClientConfig) -> None:
        super().__init__(message)
        self.allowed = allowed


def decisions(site: SitePolicy, manifest: Path) -> Iterator[tuple[str, SitePolicy, ClientConfig | ClientError]]:
    """Check the job in a manifest: yield each group's name, its policy, and its client's configuration or the refusal.

    Raises:
        SettingsError: The manifest cannot be read.
    """
    with _reading(manifest) as spec:
        configs = [_config(spec, group) for group in spec.client_groups]
    try:
        parameters_for_sites(spec.strategy.name, spec.strategy.parameters)
    except ValidationError as error:
        problems = field_errors(error, "spec", "strategy", "parameters")
        raise SettingsError(f"{manifest} is not a valid manifest: {problems}") from None
    for group, config in zip(spec.client_groups, configs, strict=True):
        try:
            algorithm = _with_allowed_traits(site, _named_algorithm(spec, config))
            wanted = config.model_copy(update=ClientConfig.naming(algorithm))
            policy = _placed(site, spec, group, wanted) if group.external.federation else site
            allowed = permitted(policy, wanted)
            if not group.external.federation:  # there, a person is asked
                _check_listed(policy, wanted, allowed)
            yield group.name, policy, allowed
        except ClientError as error:
            yield group.name, site, error


def read_plan(manifest: Path, group_name: str | None) -> Plan:
    """Return the plan of one group; raise `SettingsError`."""
    with _reading(manifest) as spec:
        group = next(group for group in spec.client_groups if group.name == group_name)
        return Plan(rounds=spec.rounds, training=_training_of(spec, group))


@contextmanager
def _reading(manifest: Path) -> Iterator[_Spec]:
    """Yield the spec, and blame the manifest for whatever the block finds invalid."""
    try:
        yield _Manifest.model_validate(read_manifest(manifest)).spec
    except ValidationError as error:
        raise SettingsError(f"{manifest} is not a valid manifest: {first_error(error.errors())}") from None
    except YamlError as error:
        raise SettingsError(f"{manifest} is not a valid manifest: {error}") from None


def _check_listed(policy: SitePolicy, wanted: ClientConfig, allowed: ClientConfig) -> None:
    try:
        check_listed(policy, wanted)
    except RefusedError as error:
        raise UnlistedError(str(error), allowed) from None


def _placed(site: SitePolicy, spec: _Spec, group: _Group, wanted: ClientConfig) -> SitePolicy:
    """Return the policy for a group of a federation's sites, which may train in pods; raise `RefusedError`."""
    deciding_fields: dict[str, Any] = {
        "config": wanted.model_copy(update={"project": group.external.project}),
        "training": _training_of(spec, group),
        "gpus": group.gpus,
        "resources": group.resources,
        "image": group.image,
    }
    scope = JobScope.model_construct(**deciding_fields)  # only the operator knows the others
    if pods_for(site, scope) is None:
        return site
    if group.image:
        site = with_image(site, wanted)
    return JobPolicy.model_construct(**dict(site) | {"trains_in_pod": True})


def _named_algorithm(spec: _Spec, config: ClientConfig) -> StrategySettings:
    """Return the algorithm that a built-in model brings, or else that of ``spec.strategy``."""
    of_model = model_traits(config.model.name).algorithm
    if config.trainer is None and of_model:
        return StrategySettings(name=of_model, parameters=dict(config.model.parameters))
    return StrategySettings(**dict(spec.strategy))


def _with_allowed_traits(site: SitePolicy, settings: StrategySettings) -> StrategySettings:
    """Fill in an algorithm's *traits*, such as whether sites run a part of it.

    They are read from its class, as `fedjob run` would do. But only an algorithm that the site allows is imported.
    """
    name = settings.name
    if name in STRATEGIES or settings.traits is not None:
        return settings
    if name not in site.algorithms:
        unknown = "the manifest has no spec.strategy.traits to say whether sites run a part of it"
        problem = f"algorithms: {name!r} is not allowed here, and {unknown}; allow it, or ask for the traits"
        is_class_reference = bool(module_of(name))
        if is_class_reference:
            raise RefusedError(problem)
        # It is a plugin's name. The plugins of earlier releases all run at the server alone.
        _log.warning("%s; assuming that it takes plain updates", problem)
        return settings
    from fedjob_protocol._steps.loading import with_traits  # noqa: PLC0415 - imports NumPy

    try:
        return with_traits(settings)
    except Refusal as refusal:
        raise RefusedError(f"algorithms: {refusal.detail}") from None


def _training_of(spec: _Spec, group: _Group) -> TrainingSettings:
    return spec.training.model_copy(update=group.training.overrides())


def _unequal_amounts(spec: _Spec) -> tuple[GroupAmount, ...] | None:
    """Return the training of all groups if it differs, as if each group had one client."""
    trainings = (_training_of(spec, group) for group in spec.client_groups)
    return if_unequal(tuple(GroupAmount.of(each, first=first, count=1) for first, each in enumerate(trainings)))


def _config(spec: _Spec, group: _Group) -> ClientConfig:
    """Return the configuration of a group's first client, with placeholders for the names."""
    data = dict(effective_data(spec.data, group.data)) | {"claim_name": None}  # a client gets only a path
    if partition := data["partition"]:
        data["partition"] = {**partition.model_dump(exclude_none=True), "index": 0, "count": 1}
    training = _training_of(spec, group)
    with_further_fields = partial(ClientConfig, **group.further_fields())
    return with_further_fields(
        job_uid="job",
        job_name="job",
        name="client",
        group=group.name,
        seed=spec.seed,
        model=ModelConfig(name=spec.model.name, parameters=spec.model.parameters, exclude=spec.model.exclude),
        data=DataConfig(**data),
        trainer=group.trainer,
        args=group.args,
        torchrun_processes=processes_per_node(group.torchrun_processes, nodes=group.nodes, gpus=group.gpus or 0),
        nodes=several_nodes(group.nodes),
        device=group.device,
        max_model_bytes=spec.model.max_bytes,
        epochs=training.epochs,
        local_steps=training.local_steps,
        group_training=_unequal_amounts(spec) if secure_aggregation(spec.privacy) else None,
        privacy=spec.privacy if spec.privacy and spec.privacy.hides_clients else None,
    )
