"""Build the init containers that fetch a pod's code and install its requirements, and the pod that locks those.

`fedjob_protocol._user_code.preparation` describes the steps. Only the container that fetches has the Secret, and it
shares no writable volume with the others. The one that installs has the pod's own image.
"""

from collections.abc import Mapping
from typing import Any, Final

from fedjob_operator._api.code import groups_with_code
from fedjob_operator._api.resolve import script_of
from fedjob_operator._api.settings import JobSettings
from fedjob_operator._api.spec import CodeSpec
from fedjob_operator._api.types import Document, as_object, entries
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.merging import merged
from fedjob_operator._build.names import AGGREGATOR_CONTAINER, CODE_CONTAINER, FETCH_CONTAINER, INSTALL_CONTAINER
from fedjob_operator._build.pod_parts import VISIBLE_GPUS, env_entries, literal, restricted_container
from fedjob_operator._core.state.gpus import gpu_limits
from fedjob_protocol._runtime.environment import PACKAGES_VARIABLE
from fedjob_protocol._runtime.long_variables import as_variables
from fedjob_protocol._user_code.preparation import STEPS_MODULE, TASK_VARIABLE, CodeTask, files_in
from fedjob_protocol._user_code.settings import ARCHIVE_KEY, ARCHIVE_VARIABLE, DIGEST_VARIABLE, FETCHED_VARIABLE
from fedjob_protocol._user_code.sources import GitSource
from fedjob_protocol.config import TERMINATION_LOG_VARIABLE

PATIENCE_SECONDS: Final = 300
"""Time in which each later pod retries the repository and the index."""
_FILES: Final = "fedjob-code"
_SOURCE: Final = "fedjob-source"
"""The Secret, or the ConfigMap with the archive."""
_DOWNLOAD: Final = "fedjob-download"
_PACKAGES: Final = "fedjob-packages"
"""Like the three above, the name of a volume, which is mounted under that name."""
_SIZES: Final = {_FILES: "1Gi", _DOWNLOAD: "2Gi", _PACKAGES: "20Gi"}
_INSTALLED: Final = f"/{_PACKAGES}/installed"
_IDENTITY: Final = ("runAsUser", "runAsGroup", "runAsNonRoot", "seccompProfile", "seLinuxOptions", "appArmorProfile")
_SETTINGS_VOLUMES: Final = frozenset({"configMap", "secret", "projected"})


def with_code_steps(spec: Document, job: FederatedJob, code: CodeSpec, settings: JobSettings) -> Document:
    """Return a generated spec with the steps. After its templates, `complete_steps` has to follow."""
    (program,) = spec["containers"]
    is_prepared = job.status.code is not None and job.status.code.is_prepared
    task = CodeTask(volume=f"/{_FILES}", scratch="", patience_seconds=PATIENCE_SECONDS if is_prepared else 0)
    task = task.model_copy(update={"requirements": code.requirements})
    steps = [_fetch(job, code, task, settings)]
    volumes = [_empty(_FILES), _empty(_DOWNLOAD), *_source_volumes(code)]
    mounts = [_mount(_FILES)]
    variables = {FETCHED_VARIABLE: files_in(task.volume)}
    if code.requirements:
        has_other_image = program["name"] == AGGREGATOR_CONTAINER and bool(groups_with_code(job.spec))
        steps.append(_install(job, task, settings, checks_requirements=not has_other_image))
        volumes.append(_empty(_PACKAGES))
        mounts.append(_mount(_PACKAGES))
        variables[PACKAGES_VARIABLE] = _INSTALLED
    program = merged(program, {"env": env_entries(variables), "volumeMounts": mounts})
    return {**spec, "initContainers": steps, "containers": [program], "volumes": [*spec["volumes"], *volumes]}


def _fetch(job: FederatedJob, code: CodeSpec, task: CodeTask, settings: JobSettings) -> Document:
    # An image of the user's own may have the script.
    commands = (script_of(group) for group in groups_with_code(job.spec) if group.image is None)
    scripts = tuple(sorted({command.script for command in commands if command}))
    update: dict[str, object] = {"scratch": f"/{_DOWNLOAD}", "scripts": scripts}
    variables = {}
    if code.git:
        update["git"] = GitSource(url=code.git.url, commit=code.git.commit, path=code.git.path)
        update["secret"] = f"/{_SOURCE}" if code.git.secret_name else None
    else:
        variables = {ARCHIVE_VARIABLE: f"/{_SOURCE}/{ARCHIVE_KEY}", DIGEST_VARIABLE: code.digest or ""}
    mounts = [_mount(_FILES, writes=True), _mount(_DOWNLOAD, writes=True)]
    mounts += [_mount(volume["name"]) for volume in _source_volumes(code)]
    command = ["python", "-I", "-m", STEPS_MODULE, "fetch"]  # -I: no variable can add code beside the Secret
    container = _step(FETCH_CONTAINER, command, task.model_copy(update=update), variables, mounts)
    return {**container, "image": (job.status.images.code if job.status.images else None) or settings.code.image}


def _install(job: FederatedJob, task: CodeTask, settings: JobSettings, *, checks_requirements: bool) -> Document:
    update = {
        "scratch": f"/{_PACKAGES}",
        "index_url": settings.code.index_url,
        "lock": job.status.code.lock if job.status.code else None,
        "checks_requirements": checks_requirements,
    }
    mounts = [_mount(_FILES), _mount(_PACKAGES, writes=True)]
    command = ["python", "-m", STEPS_MODULE, "install"]
    return _step(INSTALL_CONTAINER, command, task.model_copy(update=update), {PACKAGES_VARIABLE: _INSTALLED}, mounts)


def _step(
    name: str, command: list[str], task: CodeTask, variables: Mapping[str, str], mounts: list[Document]
) -> Document:
    container = restricted_container(name)
    environment = {
        **as_variables(TASK_VARIABLE, task.model_dump_json(by_alias=True, exclude_none=True)),
        TERMINATION_LOG_VARIABLE: container["terminationMessagePath"],
        VISIBLE_GPUS: "void",
        "HOME": task.scratch,
        **variables,
    }
    return {
        **container,
        "command": command,
        "env": list(map(literal, env_entries(environment))),
        "volumeMounts": mounts,
    }


def _source_volumes(code: CodeSpec) -> list[Document]:
    if code.git is None:
        return [{"name": _SOURCE, "configMap": {"name": code.config_map}}]
    if code.git.secret_name is None:
        return []
    # Optional, so that the step reports a missing Secret at once. The kubelet would only keep the pod waiting.
    return [{"name": _SOURCE, "secret": {"secretName": code.git.secret_name, "optional": True}}]


def _empty(volume: str) -> Document:
    return {"name": volume, "emptyDir": {"sizeLimit": _SIZES[volume]}}


def _mount(volume: str, *, writes: bool = False) -> Document:
    return {"name": volume, "mountPath": f"/{volume}", "readOnly": not writes}


def complete_steps(spec: Document, program: Document, settings: JobSettings) -> None:
    """Let the steps follow the program's container, once the templates are merged over both.

    They get its image, user, processors and memory, so they add nothing to what the pod requests. They also get the
    proxy and the certificates that the chart's template gives that container.
    """
    if not _steps_of(spec):
        return
    context = as_object(program.get("securityContext"))
    resources = as_object(program.get("resources"))
    inherited: Document = {
        **{name: program[name] for name in ("image", "imagePullPolicy") if name in program},
        **_from_chart(spec, program["name"], settings),
        "securityContext": {name: context[name] for name in _IDENTITY if name in context},
        "resources": {kind: _without_devices(resources[kind]) for kind in ("requests", "limits") if kind in resources},
    }
    containers = entries(spec["initContainers"])
    spec["initContainers"] = [merged(inherited, item) if _is_step(item) else item for item in containers]


def _from_chart(spec: Document, program_name: str, settings: JobSettings) -> Document:
    containers = entries(as_object(settings.template.get("spec")).get("containers"))
    container = next((item for item in containers if item.get("name") == program_name), {})
    with_settings = {volume.get("name") for volume in entries(spec.get("volumes")) if _SETTINGS_VOLUMES & {*volume}}
    mounts = [
        mount
        for mount in entries(container.get("volumeMounts"))
        if mount.get("name") in with_settings and "subPathExpr" not in mount
    ]
    variables: Document = {name: container[name] for name in ("env", "envFrom") if name in container}
    return {**variables, "volumeMounts": mounts}


def _without_devices(values: object) -> Document:
    return {name: value for name, value in as_object(values).items() if "/" not in name}


def _is_step(container: Mapping[str, Any]) -> bool:
    return container.get("name") in (FETCH_CONTAINER, INSTALL_CONTAINER)


def _steps_of(spec: Document) -> list[Document]:
    return [container for container in entries(spec.get("initContainers")) if _is_step(container)]


def as_preparation(spec: Document) -> Document:
    """Return the spec of the pod that prepares the code, given the complete spec of the first pod that gets it.

    It runs where that pod will run, but only its steps: without GPUs, data, or the credentials of the job.
    """
    if not (steps := _steps_of(spec)):
        raise ValueError(f"template.spec.initContainers: {FETCH_CONTAINER} is missing; do not remove it")
    *first, last = steps
    if last["name"] == INSTALL_CONTAINER:
        last = {**last, "command": [*last["command"][:-1], "lock"]}
    mounted = {mount.get("name") for step in steps for mount in entries(step.get("volumeMounts"))}
    # A cluster may add this toleration only to the pods that request the resource.
    tolerations = [{"key": name, "operator": "Exists", "effect": "NoSchedule"} for name in gpu_limits({"spec": spec})]
    changes = {
        "initContainers": first,
        "containers": [{**last, "name": CODE_CONTAINER}],
        "volumes": [volume for volume in entries(spec["volumes"]) if volume.get("name") in mounted],
        "tolerations": [*entries(spec.get("tolerations")), *tolerations],
        "restartPolicy": "Never",
    }
    return {name: value for name, value in spec.items() if name != "resourceClaims"} | changes
