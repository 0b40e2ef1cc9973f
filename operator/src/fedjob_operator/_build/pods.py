"""Build the pods of a job's aggregators, clients and evaluator, and the Deployment of its model servers.

The Kubernetes adapter calls `build_pod` for each pod that the decision asks for, and for a dry run before it accepts a
job. A pod is our restricted default, with the chart's template and then the job's merged over it.

Members, the clients of a group with ``external``, have no pods; they register at the aggregator with a token. A ledger
is the file in which a client keeps its spent budget of differential privacy.
"""

from collections.abc import Mapping
from signal import SIGTERM
from typing import Any, Final

from fedjob_operator._api.code import groups_with_code
from fedjob_operator._api.resolve import federation_of
from fedjob_operator._api.settings import JobSettings
from fedjob_operator._api.spec import INIT_FOLDER, ClientGroup, Evaluation
from fedjob_operator._api.stateless import STATE_FOLDER, STATE_VOLUME
from fedjob_operator._api.status_models import Serving
from fedjob_operator._api.status_pods import Images
from fedjob_operator._api.types import Document, as_object, entries
from fedjob_operator._api.v1alpha1 import EXTENDED_LABEL, READER_SECRET_ANNOTATION, FederatedJob
from fedjob_operator._api.workload import WorkloadRules, rules_of
from fedjob_operator._build.access import (
    PREDICT_SECRET,
    READER_SECRET,
    REGISTRATION_SECRET,
    credential_variables,
    secret_variable,
)
from fedjob_operator._build.claims import client_claims, with_state_volume
from fedjob_operator._build.code import code_of, with_aggregator_code, with_client_code
from fedjob_operator._build.code_pod import as_preparation
from fedjob_operator._build.code_steps import complete_steps
from fedjob_operator._build.config import algorithm_variables, client_config, ledger_variables, server_config
from fedjob_operator._build.cpu_image import use_cpu_image
from fedjob_operator._build.disruption import spreading
from fedjob_operator._build.gpu_pods import check_needs, claims_devices, gpu_image, gpus_in, with_needs
from fedjob_operator._build.names import (
    AGGREGATOR_CONTAINER,
    CLIENT_CONTAINER,
    COMPONENT_LABEL,
    SERVER_ROLE,
    TOKEN_KEY,
    claim_name,
    job_labels,
    key_labels,
    owned,
    pod_labels,
    secret_name,
    selecting_labels,
    service_host,
)
from fedjob_operator._build.nodes import node_labels, node_variables
from fedjob_operator._build.pod_parts import (
    annotations_of,
    http_probe,
    log_variables,
    pod_spec,
    program_container,
    templated,
)
from fedjob_operator._build.pod_security import check_allowed
from fedjob_operator._build.queues import queue_metadata
from fedjob_operator._build.results_pod import results_pod_spec
from fedjob_operator._core.scheduling.leadership import replica_name
from fedjob_operator._core.state.actions import CreatePod
from fedjob_operator._core.state.clients import client_group, external_groups, pod_name
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol._codes.routes import AGGREGATOR_PORT, CLIENT_PORT, HEALTH_PATH, READY_PATH, model_path
from fedjob_protocol._kubernetes.pods.gpus import device_in_pod, gpus_of
from fedjob_protocol._kubernetes.pods.restricted import env_entries
from fedjob_protocol._messages.group_data import effective_data
from fedjob_protocol._messages.registration import EXTERNAL_GROUPS_VARIABLE, members_variable, registration_variable
from fedjob_protocol._privacy.settings import PrivacyUnit, differential
from fedjob_protocol._runtime.gpus import ALL_VISIBLE, GPUS_VARIABLE, gpus_variable
from fedjob_protocol._user_code.settings import ConfigWithCode
from fedjob_protocol.config import CLAIM_FOLDER, CONFIG_VARIABLE, STOPPED_EXIT_CODE_VARIABLE, ClientConfig

MEMBERS_FOLDER: Final = "/members"
"""Mount path of the Secrets with the tokens of members."""
DATA_FOLDER: Final = "/data"
"""Mount path of the aggregator's volume."""
_CLAIM_VOLUME: Final = "fedjob-data"


def build_pod(job: FederatedJob, action: CreatePod, settings: JobSettings, node: int = 0) -> Document:
    """Return the pod that an action creates for an accepted job; for a client with several nodes, that of ``node``.

    Raises:
        ValueError: The spec has values that no client accepts, or a template is invalid or requests something that the
            settings do not allow.
    """
    is_preparing = action.role is PodRole.CODE
    pod = _preparing_pod(job, settings) if is_preparing else _templated_pod(job, action, settings, node)
    is_aggregator = action.role is PodRole.AGGREGATOR
    annotations = {READER_SECRET_ANNOTATION: secret_name(job, READER_SECRET)} if is_aggregator else {}
    # Templates cannot change the identity and the owner of a pod.
    template_metadata = as_object(pod.get("metadata"))
    name = pod_name(job.metadata.name, action.role, action.index, action.ordinal, node)
    pod = owned(job, "v1", "Pod", name, spec=pod["spec"])
    metadata = pod["metadata"]
    queue_labels, queue_annotations = queue_metadata(job, action)
    identity_labels = pod_labels(job, action.role, action.index, action.ordinal) | node_labels(job, action, node)
    metadata["labels"] = {**queue_labels, **as_object(template_metadata.get("labels")), **identity_labels}
    if template_metadata.get("finalizers"):
        metadata["finalizers"] = template_metadata["finalizers"]
    if annotations := {**queue_annotations, **annotations_of(template_metadata), **annotations}:
        metadata["annotations"] = annotations
    return pod


def _templated_pod(job: FederatedJob, action: CreatePod, settings: JobSettings, node: int = 0) -> Document:
    """Return the spec of a pod, with the metadata of its templates."""
    if action.role is PodRole.AGGREGATOR:
        body = _aggregator(job, action, settings)
        template = job.spec.aggregator.template
    elif action.role is PodRole.RESULTS:
        assert job.spec.results is not None
        body = results_pod_spec(job, action.aggregator_url, settings)
        template = job.spec.results.template
    else:
        section = job.spec.evaluation if action.role is PodRole.EVALUATOR else client_group(job, action.index)
        body = _client(job, action, settings, section, node)
        template = section.template
        body["containers"][0]["env"] += env_entries(_gpu_variables(section)) + node_variables(job, action, node)
    # The operator replaces clients itself; an aggregator also serves the model without an operator.
    body["restartPolicy"] = "Always" if action.role is PodRole.AGGREGATOR else "Never"
    pod = _with_templates(job, body, template, settings, role=action.role, index=action.index, node=node)
    if action.role in (PodRole.CLIENT, PodRole.EVALUATOR):
        check_needs(pod, section)
        claim = client_claims(job, action.index, node).get(STATE_VOLUME) if action.role is PodRole.CLIENT else None
        pod["spec"] = with_state_volume(pod["spec"], claim["metadata"]["name"] if claim else None)
    return pod


def _preparing_pod(job: FederatedJob, settings: JobSettings) -> Document:
    """Return the pod that makes the bundle. A dry run asks for it also if the job has one."""
    code = job.status.code and job.status.code.model_copy(update={"digest": None, "architecture": None})
    job = job.model_copy(update={"status": job.status.model_copy(update={"code": code})})
    pod = _templated_pod(job, _first_with_code(job), settings)
    aggregator = _templated_pod(job, CreatePod(role=PodRole.AGGREGATOR, index=0, ordinal=0), settings)
    return {**pod, "spec": as_preparation(job, pod["spec"], aggregator["spec"], settings)}


def _first_with_code(job: FederatedJob) -> CreatePod:
    """Return the creation of the first pod that gets the job's code."""
    names = [group.name for group in groups_with_code(job.spec)]
    for entry in job.status.layout:
        if entry.group in names and entry.count:
            return CreatePod(role=PodRole.CLIENT, index=entry.first, ordinal=0)
    return CreatePod(role=PodRole.AGGREGATOR, index=0, ordinal=0)


def _gpu_variables(section: ClientGroup | Evaluation) -> dict[str, str]:
    """Return the environment that tells a client its GPUs. Only it can count those of a claim."""
    count = section.gpus or gpus_of(section.template)
    if not count and claims_devices(section.template):
        return {GPUS_VARIABLE: ALL_VISIBLE}
    return gpus_variable(count)


def server_deployment(job: FederatedJob, serving: Serving, settings: JobSettings) -> Document:
    """Return the Deployment of the job's model servers: program, image, trainer and template of the evaluator.

    They download the model from the job's aggregator, which runs as long as they are requested.

    Raises:
        ValueError: As `build_pod`.
    """
    # The name before the @ is what the caller verifies. It has no index, since any aggregator may answer.
    root = f"https://{PodRole.AGGREGATOR}@{service_host(job)}:{AGGREGATOR_PORT}"
    config = server_config(job, digest=serving.model.digest, model_url=root + model_path(serving.model.round))
    container = _client_container(job, config, settings)
    container["readinessProbe"] = http_probe(READY_PATH)  # there is a Service in front of them
    first_client = 0  # like the evaluator, they have its trainer and code
    body = _client_spec(job, first_client, container, [], settings)
    body |= spreading(job, SERVER_ROLE, settings.template, job.spec.evaluation.template)
    pod = _with_templates(job, body, job.spec.evaluation.template, settings, role=SERVER_ROLE, index=0)
    template_metadata = as_object(pod.get("metadata"))
    selector = selecting_labels(job.metadata.uid, SERVER_ROLE)
    server_labels = {**job_labels(job), **selector, COMPONENT_LABEL: SERVER_ROLE, **key_labels(job)}
    if job.status.extended_after is not None:
        server_labels[EXTENDED_LABEL] = str(job.status.extended_after)
    metadata = {
        "labels": {**as_object(template_metadata.get("labels")), **server_labels},
        "annotations": {
            **annotations_of(template_metadata),
            READER_SECRET_ANNOTATION: secret_name(job, PREDICT_SECRET),
        },
    }
    spec = {
        "replicas": serving.replicas,
        "revisionHistoryLimit": 1,
        "selector": {"matchLabels": selector},
        "template": {"metadata": metadata, "spec": pod["spec"]},
    }
    return owned(job, "apps/v1", "Deployment", serving.service, spec=spec)


def _with_templates(
    job: FederatedJob,
    spec: Document,
    template: Mapping[str, Any] | None,
    settings: JobSettings,
    *,
    role: str,
    index: int,
    node: int = 0,
) -> Document:
    """Return a pod with its credentials, and with the templates of all jobs and of this one merged over it.

    Raises:
        ValueError: The spec or the container of the program is missing, invalid or not allowed.
    """
    generated_container = spec["containers"][0]
    if role != PodRole.RESULTS and node == 0:  # the writer of results and further nodes have lesser credentials
        generated_container["env"] += credential_variables(job, role, index)
    job_name = f"{job.metadata.namespace}/{job.metadata.name}"
    generated_container["env"] += env_entries(log_variables(settings, job=job_name, role=role, index=index))
    pod, container = templated(spec, template, settings)
    if store_secret := _store_secret(job, role):
        # This comes after the templates, since their `envFrom` would replace ours.
        secret = {"secretRef": {"name": store_secret}}
        container["envFrom"] = [*entries(container.get("envFrom")), secret]
    use_cpu_image(job, index, pod, template, settings)
    complete_steps(job, pod["spec"], container, settings)
    check_allowed(pod, job.metadata.namespace, settings)
    return pod


def _store_secret(job: FederatedJob, role: str) -> str | None:
    """Return the Secret with a pod's credentials for object stores. No trainer gets those for the results."""
    if role == PodRole.RESULTS:
        return job.spec.results.secret_name if job.spec.results else None
    if role == PodRole.AGGREGATOR or job.spec.object_store is None:
        return None
    return job.spec.object_store.secret_ref.name


def _client(
    job: FederatedJob, action: CreatePod, settings: JobSettings, section: ClientGroup | Evaluation, node: int
) -> Document:
    continues_earlier_job = job.status.volume is not None
    init_from = job.spec.model.init_from
    model_file = None
    if init_from is not None and not continues_earlier_job:
        model_file = init_from.claim.mounted_path if init_from.claim else init_from.file
    config = client_config(job, role=action.role, index=action.index, model_file=model_file, as_host=True)
    container = _client_container(job, config, settings, gpus=gpus_in(section))
    # A stopped client must not exit with 0. The kubelet would drop its reason for the stop, and Kueue only accepts
    # replacements for failed pods.
    container["env"].append({"name": STOPPED_EXIT_CODE_VARIABLE, "value": str(128 + SIGTERM)})
    claims = client_claims(job, action.index, node) if action.role is PodRole.CLIENT else {}
    has_ledger = differential(job.spec.privacy, PrivacyUnit.RECORD)
    templates = client_group(job, action.index).volume_claim_templates
    has_state_template = any(as_object(template.get("metadata")).get("name") == STATE_VOLUME for template in templates)
    if not has_ledger and not has_state_template:
        claims.pop(STATE_VOLUME, None)  # `with_state_volume` adds it, if the templates leave a need for it
    volumes = [
        {"name": volume, "persistentVolumeClaim": {"claimName": claim["metadata"]["name"]}}
        for volume, claim in claims.items()
    ]
    if STATE_VOLUME in claims and has_ledger:
        container["volumeMounts"].append({"name": STATE_VOLUME, "mountPath": STATE_FOLDER})
        is_first = action.ordinal == 0 or action.follows_refusals  # or nodes have refused all earlier pods
        variables = ledger_variables(job, action.index, is_first_pod=is_first and not continues_earlier_job)
        container["env"] += env_entries(variables)
    volumes += _initial_model_volumes(job, container) + _data_volumes(job, section, container)
    spec = _client_spec(job, action.index, container, volumes, settings, action.bundle_url)
    return with_needs(spec, section, client_group(job, action.index).device, settings)


def _client_spec(
    job: FederatedJob,
    index: int,
    container: Document,
    volumes: list[Document],
    settings: JobSettings,
    bundle_url: str | None = None,
) -> Document:
    spec = with_client_code(pod_spec(container, volumes, settings), job, index, bundle_url, settings)
    return _trainer_rules(job, index).client_pod(spec)


def _trainer_rules(job: FederatedJob, index: int) -> WorkloadRules:
    """Return the rules for a client's pod: those of the job's workload, or the defaults if it has a custom trainer."""
    return rules_of(job.spec) if client_group(job, index).trainer is None else WorkloadRules()


def _initial_model_volumes(job: FederatedJob, container: Document) -> list[Document]:
    """Return the volume with the initial model, if the job has one, and mount it into a container."""
    claim = job.spec.model.init_from.claim if job.spec.model.init_from else None
    if claim is None or job.status.volume:
        return []
    container["volumeMounts"].append({"name": "init", "mountPath": INIT_FOLDER, "readOnly": True})
    return [{"name": "init", "persistentVolumeClaim": {"claimName": claim.name, "readOnly": True}}]


def _data_volumes(job: FederatedJob, section: ClientGroup | Evaluation, container: Document) -> list[Document]:
    """Return the volume of ``data.claimName``, if a pod has one, and mount it into a container."""
    claim = effective_data(job.spec.data, section.data).claim_name
    if claim is None:
        return []
    container["volumeMounts"].append({"name": _CLAIM_VOLUME, "mountPath": CLAIM_FOLDER, "readOnly": True})
    return [{"name": _CLAIM_VOLUME, "persistentVolumeClaim": {"claimName": claim, "readOnly": True}}]


def _client_container(job: FederatedJob, config: ClientConfig, settings: JobSettings, *, gpus: int = 0) -> Document:
    images = job.status.images or Images()
    code = code_of(job, config.index)
    needs_torch = code is not None or _trainer_rules(job, config.index).uses_torch
    default_image = images.client or settings.client.image
    if needs_torch and images.client_torch:
        default_image = images.client_torch
    # The evaluator's index is 0, so it has the image of that client's group.
    group = client_group(job, config.index)
    config = config.model_copy(update={"device": device_in_pod(config.device, gpus)})
    if code and not code.fallback:
        config = ConfigWithCode(**dict(config), needs_code=True)
    # There is no liveness probe: a trainer may hold the interpreter for minutes. The round's deadline handles clients
    # that hang.
    return program_container(
        name=CLIENT_CONTAINER,
        image=group.image or gpu_image(job, group, gpus) or default_image,
        port=CLIENT_PORT,
        resources=settings.client.resources,
        start_seconds=job.spec.startup_deadline_seconds,
        environment={
            CONFIG_VARIABLE: config.model_dump_json(by_alias=True, exclude_none=True),
            # Templates can refer to these three, for example in `subPathExpr`; the client also sets them itself.
            "FEDJOB_CLIENT_INDEX": str(config.index),
            "FEDJOB_CLIENT_NAME": config.name,
            "FEDJOB_CLIENT_GROUP": config.group,
            "FEDJOB_STATE_DIR": STATE_FOLDER,
        },
    )


def _aggregator(job: FederatedJob, action: CreatePod, settings: JobSettings) -> Document:
    has_standbys = job.spec.aggregator.replicas > 1
    external = external_groups(job)
    images = job.status.images or Images()
    environment = {"FEDJOB_DIR": DATA_FOLDER, "FEDJOB_JOB_UID": job.training_uid, **algorithm_variables(job)}
    if job.spec.aggregator.storage.read_only:  # it does not train, so no member may register
        external = None
    if job.restart.number:
        environment["FEDJOB_RESTART"] = str(job.restart.number)
    if has_standbys:
        environment["FEDJOB_REPLICA"] = replica_name(action.index)
    if external:
        environment[EXTERNAL_GROUPS_VARIABLE] = external.model_dump_json(by_alias=True)
    container = program_container(
        name=AGGREGATOR_CONTAINER,
        image=images.aggregator or settings.aggregator.image,
        port=AGGREGATOR_PORT,
        resources=settings.aggregator.resources,
        environment=environment,
        start_seconds=job.spec.startup_deadline_seconds,  # it verifies its checkpoints first
    )
    container["livenessProbe"] = http_probe(HEALTH_PATH, periodSeconds=10, timeoutSeconds=5, failureThreshold=12)
    data = {"name": "data", "mountPath": DATA_FOLDER}
    container["volumeMounts"].append(data)
    volumes = [{"name": "data", "persistentVolumeClaim": {"claimName": claim_name(job, action.index)}}]
    if all(group.external for group in job.spec.client_groups):  # a member gets the initial model here
        volumes += _initial_model_volumes(job, container)
    if external and not federation_of(job.spec):
        volumes += _registration_tokens(job, container)
    spec = with_aggregator_code(pod_spec(container, volumes, settings), job, data, action.bundle_url, settings)
    if has_standbys:
        spec |= spreading(job, PodRole.AGGREGATOR, settings.template, job.spec.aggregator.template)
    return spec


def _registration_tokens(job: FederatedJob, container: Document) -> list[Document]:
    """Pass the tokens of external groups to the aggregator; return the volumes with a token for each member.

    They are in the user's Secrets or the job's own. Only the kubelet reads a Secret that a user names, and it updates
    the mounted files.
    """
    volumes: list[Document] = []
    external = [group.external for group in job.spec.client_groups if group.external is not None]
    for position, group in enumerate(external):
        default_secret = secret_name(job, REGISTRATION_SECRET)
        secret = group.token_secret_ref.name if group.token_secret_ref else default_secret
        if not group.members:
            container["env"].append(secret_variable(registration_variable(position), secret, TOKEN_KEY))
            continue
        name = f"members-{position}"
        path = f"{MEMBERS_FOLDER}/{position}"
        container["env"].append({"name": members_variable(position), "value": path})
        container["volumeMounts"].append({"name": name, "mountPath": path, "readOnly": True})
        volumes.append({"name": name, "secret": {"secretName": secret, "defaultMode": 0o440}})
    return volumes
