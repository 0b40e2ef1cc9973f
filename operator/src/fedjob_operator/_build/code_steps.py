"""Build the init containers that make a job's bundle, and let all such steps follow the pod's program.

`fedjob_protocol._user_code.preparation` describes the steps. Only the container that fetches has the Secret, and it
shares no writable volume with the others. The one that builds or installs has the pod's own image.
"""

from typing import Final

from fedjob_operator._api.code import groups_with_code, imported_modules
from fedjob_operator._api.resolve import script_of
from fedjob_operator._api.settings import JobSettings
from fedjob_operator._api.site_files import site_files
from fedjob_operator._api.spec import ClientGroup, CodeSpec
from fedjob_operator._api.types import Document, as_object, entries, named
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.code_placement import with_architecture
from fedjob_operator._build.gpu_pods import client_container
from fedjob_operator._build.merging import merged
from fedjob_operator._build.names import FETCH_CONTAINER, INSTALL_CONTAINER
from fedjob_operator._build.pod_parts import literal
from fedjob_protocol._kubernetes.pods.gpus import VISIBLE_GPUS
from fedjob_protocol._kubernetes.pods.restricted import env_entries, restricted_container
from fedjob_protocol._runtime.long_variables import as_variables
from fedjob_protocol._user_code.preparation import STEPS_MODULE, TASK_VARIABLE, CodeTask, Recipe
from fedjob_protocol._user_code.settings import ARCHIVE_KEY
from fedjob_protocol._user_code.sources import GitSource
from fedjob_protocol.config import TERMINATION_LOG_VARIABLE

_FILES: Final = "fedjob-code"
_SOURCE: Final = "fedjob-source"
"""The Secret, or the ConfigMap with the archive."""
_DOWNLOAD: Final = "fedjob-download"
PACKAGES: Final = "fedjob-packages"
"""Like the three above, the name of a volume, which is mounted under that name."""
_SIZES: Final = {_FILES: "4Gi", _DOWNLOAD: "2Gi", PACKAGES: "100Gi"}
"""The last has room for the largest bundle, its wheels, and their installed files. A limit reserves nothing."""
SCRATCH: Final = f"/{PACKAGES}/scratch"
MADE: Final = f"/{PACKAGES}/bundle"
"""The folder of a bundle that the pod has made."""
_IDENTITY: Final = ("runAsUser", "runAsGroup", "runAsNonRoot", "seccompProfile", "seLinuxOptions", "appArmorProfile")
_SETTINGS_VOLUMES: Final = frozenset({"configMap", "secret", "projected"})


def making_steps(job: FederatedJob, task: CodeTask, settings: JobSettings) -> tuple[list[Document], list[Document]]:
    """Return the steps that make the bundle and then do a task with it, and their volumes beside `PACKAGES`."""
    assert job.spec.code is not None
    recipe = _recipe(job, job.spec.code, settings)
    sources = _source_volumes(job.spec.code)
    mounts = [mount(_FILES, writes=True), mount(_DOWNLOAD, writes=True), *(mount(item["name"]) for item in sources)]
    fetching = CodeTask(scratch=f"/{_DOWNLOAD}/scratch", recipe=recipe)
    fetch = step_container(FETCH_CONTAINER, "fetch", fetching, mounts)
    if recipe.git or recipe.requirements:  # only these need git and uv
        fetch["image"] = (job.status.images.code if job.status.images else None) or settings.code.image
    building = task.model_copy(update={"recipe": recipe, "store": MADE})
    build = step_container(INSTALL_CONTAINER, "install", building, [mount(_FILES), mount(PACKAGES, writes=True)])
    return [fetch, build], [empty_volume(_FILES), empty_volume(_DOWNLOAD), *sources]


def _recipe(job: FederatedJob, code: CodeSpec, settings: JobSettings) -> Recipe:
    groups = [] if code.fallback else groups_with_code(job.spec)  # the image may have the trainer
    # One lock has to serve all groups. Without one, another image may have other libraries.
    checked = [group for group in groups if code.requirements or _image_of(group) == _image_of(groups[0])]
    checked = [group for group in checked if not _has_unknown_libraries(group, code)]
    templates = (settings.template, *(group.template for group in groups))
    can_check = not any(map(_adds_libraries, templates))
    git = code.git
    return Recipe(
        folder=f"/{_FILES}/fetched",
        git=GitSource(url=git.url, commit=git.commit, path=git.path) if git else None,
        secret=f"/{_SOURCE}" if git and git.secret_name else None,
        archive=None if git else f"/{_SOURCE}/{ARCHIVE_KEY}",
        archive_digest=code.digest,
        for_sites=site_files(job.spec),
        needed_files=_scripts([group for group in groups if _image_of(group) is None]),
        scripts=_scripts(checked) if can_check else (),
        modules=imported_modules(job.spec, checked) if can_check else (),
        requirements=code.requirements,
        index_url=settings.code.index_url,
        pins=job.status.code.lock if job.status.code else None,
    )


def _image_of(group: ClientGroup) -> object:
    """Return the image that a group names. It may have the script, and other libraries than the preparing pod."""
    return client_container(group.template).get("image") or group.image


def _has_unknown_libraries(group: ClientGroup, code: CodeSpec) -> bool:
    """Return whether sites get an archive that says nothing of its libraries. Their own image may have more."""
    states_libraries = code.git or code.requirements or code.torch or group.image
    return group.external is not None and not states_libraries


def _adds_libraries(template: object) -> bool:
    """Return whether a template lets clients import from a place that the preparing pod lacks, such as a volume."""
    container = client_container(template)
    if any(variable.get("name") == "PYTHONPATH" for variable in entries(container.get("env"))):
        return True
    # fedjob's images import from folders below /opt.
    return any(str(item.get("mountPath")).startswith("/opt/") for item in entries(container.get("volumeMounts")))


def _scripts(groups: list[ClientGroup]) -> tuple[str, ...]:
    return tuple(sorted({command.script for command in map(script_of, groups) if command}))


def step_container(name: str, step: str, task: CodeTask, mounts: list[Document]) -> Document:
    """Return the container of a step, without an image."""
    container = restricted_container(name)
    environment = {
        **as_variables(TASK_VARIABLE, task.model_dump_json(by_alias=True, exclude_none=True)),
        TERMINATION_LOG_VARIABLE: container["terminationMessagePath"],
        VISIBLE_GPUS: "void",
        "HOME": task.scratch,
        "TMPDIR": task.scratch,
    }
    isolated = ["-I"] if name == FETCH_CONTAINER else []  # no variable can add code beside the Secret
    return {
        **container,
        "command": ["python", *isolated, "-m", STEPS_MODULE, step],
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


def empty_volume(volume: str) -> Document:
    """Return a volume of the steps."""
    return {"name": volume, "emptyDir": {"sizeLimit": _SIZES[volume]}}


def mount(volume: str, *, writes: bool = False) -> Document:
    """Return the mount of a volume of the steps."""
    return {"name": volume, "mountPath": f"/{volume}", "readOnly": not writes}


def complete_steps(job: FederatedJob, spec: Document, program: Document, settings: JobSettings) -> None:
    """Let the steps follow the program's container, once the templates are merged over both.

    They get its image, user, processors and memory, so they add nothing to what the pod requests. They also get the
    proxy and the certificates that the chart's template gives that container.
    """
    containers = entries(spec.get("initContainers"))
    if not any(map(_is_named_as_step, containers)):
        return
    resources = as_object(program.get("resources"))
    inherited: Document = {
        **{name: program[name] for name in ("image", "imagePullPolicy") if name in program},
        **_from_chart(spec, program["name"], settings),
        "securityContext": identity_of(program),
        "resources": {kind: _without_devices(resources[kind]) for kind in ("requests", "limits") if kind in resources},
    }
    # A template may name a step that only the preparing pod has.
    kept = [item for item in containers if "command" in item or not _is_named_as_step(item)]
    spec["initContainers"] = [_step(inherited, item, program) if _is_named_as_step(item) else item for item in kept]
    if any(item.get("name") == PACKAGES for item in entries(program.get("volumeMounts"))):
        spec |= with_architecture(spec, job.status.code.architecture if job.status.code else None)


def _step(inherited: Document, step: Document, program: Document) -> Document:
    """Return a complete step. It sees the aggregator's volume as the program does, perhaps with a ``subPath``."""
    of_program = {item.get("mountPath"): item for item in entries(program.get("volumeMounts"))}
    mounts = [
        item if item.get("name") in _SIZES else of_program.get(item.get("mountPath"), item)
        for item in entries(step.get("volumeMounts"))
    ]
    return merged(inherited, {**step, "volumeMounts": mounts})


def identity_of(container: Document) -> Document:
    """Return the part of a container's security context that says who it runs as."""
    context = as_object(container.get("securityContext"))
    return {name: context[name] for name in _IDENTITY if name in context}


def _from_chart(spec: Document, program_name: str, settings: JobSettings) -> Document:
    container = named(as_object(settings.template.get("spec")).get("containers"), program_name)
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


def _is_named_as_step(container: Document) -> bool:
    return container.get("name") in (FETCH_CONTAINER, INSTALL_CONTAINER)
