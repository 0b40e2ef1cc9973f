"""Build the configuration of a client, the evaluator or a model server from a job.

It has all that stays the same over the rounds: model, data, trainer and privacy. A pod or local process gets it when it
starts. A member, which its site starts, gets it in a request after it has registered.
"""

from fedjob_operator._api.code import has_whole_folder, local_inputs
from fedjob_operator._api.data_claims import as_mounted
from fedjob_operator._api.migration import replaces_parameters, with_replaced_parameters
from fedjob_operator._api.resolve import (
    built_in_parameter,
    client_privacy,
    declared_paths,
    first_clients,
    is_secure,
    is_surveyed,
    processes_of,
    project_of,
    runs_own_code,
    strategy_settings,
    training_of,
    unequal_amounts,
)
from fedjob_operator._api.same_rows import same_rows
from fedjob_operator._api.spec import ClientGroup, FederatedJobSpec
from fedjob_operator._api.status import has_reached_round_1
from fedjob_operator._api.types import IntentState
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.names import SERVER_ROLE
from fedjob_operator._core.diagnostics.local_baseline import goal_of
from fedjob_operator._core.state.clients import (
    client_group,
    client_name,
    hosted_clients,
    layout_entry,
    needs_evaluator,
)
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._core.steps.tasks import training_config
from fedjob_protocol._messages.group_data import effective_data
from fedjob_protocol._policy.script_commands import several_nodes
from fedjob_protocol._privacy.settings import PrivacyUnit, differential
from fedjob_protocol._records.local_baseline import BaselineConfig
from fedjob_protocol._registry.references import ALGORITHM_VARIABLE, PATH_VARIABLE, is_script, module_of
from fedjob_protocol._tables.summary import TABLE
from fedjob_protocol.config import (
    NEW_LEDGER_VARIABLE,
    ClientConfig,
    DataConfig,
    DataOverride,
    DataSpec,
    Device,
    ModelConfig,
    Partition,
    PartitionConfig,
    Role,
)
from fedjob_protocol.training import TrainingConfig


def client_config(
    job: FederatedJob,
    *,
    role: PodRole,
    index: int,
    trainer_path: str | None = None,
    model_file: str | None = None,
    model_digest: str | None = None,
    as_host: bool = False,
    has_pods: bool = True,
) -> ClientConfig:
    """Return the configuration of a client or the evaluator.

    Args:
        job: An accepted job.
        role: Client or evaluator.
        index: Index of the client; 0 for the evaluator.
        trainer_path: Folder that a custom trainer or algorithm is imported from.
        model_file: Checkpoint of the initial model, or of the model that is served.
        model_digest: Digest of that checkpoint, if known.
        as_host: Configure the pod with this index, which with ``clientsPerPod`` holds further clients.
        has_pods: Whether the groups' templates apply, as they do on a cluster.

    Raises:
        pydantic.ValidationError: The spec has values that no client accepts.
    """
    is_evaluator = role is PodRole.EVALUATOR
    group = client_group(job, index)
    spec = job.spec
    override = spec.evaluation.data if is_evaluator else group.data
    data = effective_data(spec.data, override)
    if is_surveyed(spec, group):  # it reads a table, images or texts
        data = _table_data(spec, data, override)
    elif replaces_parameters(job.status):
        data = with_replaced_parameters(data, override)
    data = as_mounted(data)
    partition = None
    if not is_evaluator and data.partition is not None:
        partition = _partition(job, data.partition, group, index)
    hosted = hosted_clients(job, role, index) if as_host else None
    is_member = group.external is not None and not is_evaluator
    starts_script = is_script(group.trainer) and not is_member
    training = training_of(spec, group)
    inputs = local_inputs(spec) if trainer_path else ()  # only a local process has a copy of the job's folder
    overlap = same_rows(spec, group, has_pods=has_pods) if group.trainer and not is_evaluator else None
    return ClientConfig(
        job_uid=job.training_uid,
        job_name=job.metadata.name,
        role=Role.EVALUATOR if is_evaluator else Role.TRAINER,
        index=index,
        name=role.value if is_evaluator else client_name(job, index),
        group=role.value if is_evaluator else group.name,
        seed=spec.seed,
        model=ModelConfig(name=spec.model.name, parameters=spec.model.parameters, exclude=spec.model.exclude),
        data=DataConfig(**{**dict(data), "partition": partition}),
        same_rows=str(overlap) if overlap else None,
        trainer=group.trainer,
        trainer_path=trainer_path if runs_own_code(spec, group) else None,
        inputs=inputs,
        has_whole_folder=bool(trainer_path) and has_whole_folder(job),
        job_data=declared_paths(spec) if trainer_path and runs_own_code(spec, group) else (),
        args=group.args or (),
        first_args=layout_entry(job, index).first_args,
        restart=job.restart.number or None,
        torchrun_processes=processes_of(group),
        nodes=None if is_evaluator else several_nodes(group.nodes),
        clients=first_clients(job.status.layout) if group.trainer and not is_member else None,
        startup_seconds=spec.startup_deadline_seconds if starts_script else None,
        has_origin=is_script(group.trainer) and spec.model.init_from is not None,
        device=Device.AUTO if is_evaluator and group.device is Device.GPU else group.device,  # it may have no GPU
        model_file=model_file,
        model_digest=model_digest,
        max_model_bytes=spec.model.max_bytes,
        # A member's site checks these two against its policy before it accepts the job.
        epochs=training.epochs if group.external else None,
        local_steps=training.local_steps if group.external else None,
        **ClientConfig.naming(strategy_settings(spec)),  # the fields that name the algorithm
        privacy=None if is_evaluator else client_privacy(spec),
        project=project_of(spec) if is_member else None,
        baseline=None if is_evaluator else _baseline(spec),
        training=None if is_evaluator else _training_at_start(job, group, index),
        group_training=unequal_amounts(spec, job.status.layout) if is_secure(spec) and not is_evaluator else None,
        hosts=len(hosted) if hosted else None,
        stateless=bool(group.stateless) and runs_own_code(spec, group) and not is_evaluator,
    )


def server_config(job: FederatedJob, *, digest: str, model_url: str | None = None, **local: str | None) -> ClientConfig:
    """Return the configuration of a job's model server, which only answers ``/predict``.

    In a job without an evaluator, it uses the held-out examples of the first client.

    Args:
        job: The job.
        digest: Digest of the model.
        model_url: Where the server fetches it.
        **local: Instead of a URL: ``model_file``, and ``trainer_path`` as for `client_config`.
    """
    config = client_config(
        job, role=PodRole.EVALUATOR, index=0, model_digest=digest, as_host=False, has_pods=True, **local
    )
    data = config.data if needs_evaluator(job) else client_config(job, role=PodRole.CLIENT, index=0).data
    if data.name == TABLE and data.parameters.get("recode"):
        # A site's own `recode` converts its units. Rows to predict need not have those, so only the job's rules apply.
        rules = job.spec.data.parameters.get("recode", {}) if job.spec.data else {}
        data = data.model_copy(update={"parameters": {"recodeInputs": rules, **data.parameters}})
    update = {"role": Role.SERVER, "name": SERVER_ROLE, "group": SERVER_ROLE, "data": data, "model_url": model_url}
    columns = job.status.columns.model if job.status.columns else None
    names = job.status.survey.class_names if job.status.survey else None
    return config.model_copy(update={**update, "columns": columns, "class_names": names})


def _training_at_start(job: FederatedJob, group: ClientGroup, index: int) -> TrainingConfig | None:
    """Return the settings of the training, if the client has to check that its trainer follows them, or to log them."""
    training = training_of(job.spec, group)
    depends_on_trainer = training.vectorize or (training.local_steps and group.trainer)
    is_audited = group.external and group.training and group.training.batch_size
    if not depends_on_trainer and not is_audited:
        return None
    same_in_all_rounds = {"seed": 0, "job_seed": 0, "learning_rate": training.learning_rate, "rate_factor": 1.0}
    return training_config(job, round_number=1, index=index).model_copy(update=same_in_all_rounds)


def _baseline(spec: FederatedJobSpec) -> BaselineConfig | None:
    """Return the settings for comparing the federated model with one that the client trains alone."""
    if not spec.training.local_baseline:
        return None
    ridge = built_in_parameter(spec.strategy, "ridge", 0.0)
    # With secure aggregation, the operator sees no client's metrics. So each client gets the metric to compare by.
    goal = goal_of(spec) if is_secure(spec) else None
    return BaselineConfig(has_origin=spec.model.init_from is not None, ridge=ridge, goal=goal)


def _table_data(spec: FederatedJobSpec, data: DataSpec, override: DataOverride | None) -> DataSpec:
    """Hold out all rows of a file that only the evaluator has."""
    if override is None:
        return data
    parameters = dict(data.parameters)
    of_clients = (_location(effective_data(spec.data, group.data)) for group in spec.client_groups)
    if (data.path or data.claim_name) and _location(data) not in of_clients:
        parameters["testPath"] = (override.parameters or {}).get("testPath", data.path or ".")
    return data.model_copy(update={"parameters": parameters})


def _location(data: DataSpec) -> tuple[str | None, str | None]:
    return data.claim_name, as_mounted(data).path


def _partition(job: FederatedJob, partition: Partition, group: ClientGroup, index: int) -> PartitionConfig:
    """Return a client's part: of the job's data among all clients, of a group's own data within the group."""
    count = first_clients(job.status.layout)
    if group.data is not None and group.data.name is not None:
        entry = layout_entry(job, index)
        index = index - entry.first
        count = entry.count
    return PartitionConfig(**partition.model_dump(exclude_none=True), index=index, count=count, seed=job.spec.seed)


def ledger_variables(job: FederatedJob, index: int = 0, *, is_first_pod: bool = False) -> dict[str, str]:
    """Return the variable that lets a client create a ledger, the file with its spent budget of differential privacy.

    Only a client that cannot have trained gets it. Any other must find its ledger, or it would spend its budget twice.
    """
    needs_ledger = differential(job.spec.privacy, PrivacyUnit.RECORD) is not None
    is_new = is_first_pod or not _may_have_trained(job, index)
    return {NEW_LEDGER_VARIABLE: "1"} if needs_ledger and is_new else {}


def _may_have_trained(job: FederatedJob, index: int) -> bool:
    status = job.status
    since = layout_entry(job, index).since if status.layout else None
    if since is None:
        return has_reached_round_1(status) or job.restart.has_charged_ledgers
    current = status.current_round  # the intent of an added client's first round may precede its pod
    return status.rounds.committed >= since or (current is not None and current.state is not IntentState.PROVISIONING)


def algorithm_variables(job: FederatedJob, path: str = "") -> dict[str, str]:
    """Return the environment that lets an aggregator import the job's ``module:Class``, from ``path`` if given."""
    name = job.spec.strategy.name
    has_custom_algorithm = bool(module_of(name))
    if not has_custom_algorithm:
        return {}
    variables = {ALGORITHM_VARIABLE: name}
    if path:
        variables[PATH_VARIABLE] = path
    return variables
