"""Decide where a federation's job trains at a site: in a pod of its own, or in its member, beside the site's key.

At a site with pods, submitted code and images never run beside the key. So a job that brings them is refused if no pod
can serve it. The coordinator reads these refusals, so they name neither the site's images nor its files.
"""

import os
import re
from collections.abc import Collection, Iterator
from pathlib import PurePosixPath
from typing import Final

from fedjob_agent._policy.data_files import paths_of
from fedjob_agent._policy.pod_limits import check_limits
from fedjob_client._datasets.database_urls import is_database_url
from fedjob_client._policy.offers import declared_format
from fedjob_client._policy.pod_settings import PodSettings, read_pod_settings
from fedjob_client._policy.policy import SitePolicy
from fedjob_client.errors import RefusedError, SettingsError
from fedjob_protocol._federation.bases import matching_base
from fedjob_protocol._federation.job_scope import JobScope
from fedjob_protocol._storage.object_urls import is_object_url
from fedjob_protocol.config import ClientConfig, Device

_DOWNLOADED: Final = ("mnist", "cifar10")
"""The built-in data sets that fetch their files unless the policy has a path."""
_PATH_PART: Final = r"[a-z0-9]+(?:(?:\.|_|__|-+)[a-z0-9]+)*"
_REGISTRY: Final = r"[A-Za-z0-9][-A-Za-z0-9.]*(?::[0-9]+)?"
_PINNED_IMAGE: Final = re.compile(
    rf"(?P<repository>(?:{_REGISTRY}/)?{_PATH_PART}(?:/{_PATH_PART})*)"
    r"(?::\w[-.\w]*)?"  # with a digest, a container runtime ignores the tag
    r"@(?P<digest>sha256:[0-9a-f]{64})",
    re.ASCII,
)
"""The grammar of image references, which has no part such as ``..`` that could lead out of an allowed prefix."""


def pods_for(policy: SitePolicy, scope: JobScope) -> PodSettings | None:
    """Return the settings of a job's pod; ``None`` if its member trains. Raises `RefusedError`."""
    try:
        settings = read_pod_settings(os.environ)
    except SettingsError as error:
        problem = "the site's settings for training pods are invalid"
        raise RefusedError(f"pods: {problem}; ask the site to correct them") from error
    return place(settings, policy, scope)


def place(settings: PodSettings | None, policy: SitePolicy, scope: JobScope) -> PodSettings | None:
    """Return ``settings`` if a job trains in a pod, and ``None`` if its member trains. Raises `RefusedError`."""
    if settings is None:
        if scope.image:
            remedy = "remove image from the group, or leave this site out"
            raise RefusedError(f"image: the site starts no training pods, so it cannot run an image; {remedy}")
        return None
    if obstacle := _obstacle_to_pod(policy, scope):
        _check_needs_no_pod(scope, obstacle)
        return None
    if scope.image and not is_allowed_image(scope.image, settings.images):
        remedy = "ask the site to allow it, or remove image from the group to use the site's own"
        raise RefusedError(f"image: the site does not allow the job's image; {remedy}")
    check_limits(settings, scope.gpus or 0, scope.resources, scope.config.nodes or 1)
    if _has_remote_base(policy, scope.config) and not settings.waives_isolation:
        remedy = "ask the site to mount a copy, and to list it as {NAME: FOLDER}"
        raise RefusedError(f"bases: the site's training pods cannot download the pretrained model; {remedy}")
    if scope.gpus and scope.config.device is Device.CPU:
        return settings.model_copy(update={"image": settings.fake_gpu_image or settings.image, "gpu_resources": {}})
    return settings


def is_allowed_image(image: str, allowed: tuple[str, ...]) -> bool:
    """Return whether a list of repositories, single digests and prefixes covers an image with its digest."""
    found = _PINNED_IMAGE.fullmatch(image)
    if found is None:
        return False
    repository = found["repository"]
    for entry in allowed:
        if pinned := _PINNED_IMAGE.fullmatch(entry):
            if pinned.groups() == found.groups():
                return True
        elif entry == repository or (entry.endswith("/") and repository.startswith(entry)):
            return True
    return False


def pod_warnings(settings: PodSettings, policy: SitePolicy) -> Iterator[str]:
    """Yield, for the site's people, the parts of a policy that its training pods cannot use."""
    remedy = "move it to one of the chart's claims"
    for name, entry in policy.data.items():
        if _has_remote_data(policy, name):
            yield f"{name}: a training pod cannot connect to it, so jobs with code, image or gpus are refused"
            continue
        for path in paths_of(entry):
            if not _is_mounted(settings, path, [name]):
                yield f"{name}: its training pods do not mount {path}; {remedy}"
    for base in policy.bases:
        if base.folder and not _is_mounted(settings, base.folder, policy.data):
            yield f"bases: training pods do not mount {base.folder}; {remedy}"
        elif base.folder is None and not settings.waives_isolation:
            yield f"bases: training pods cannot download {base.name}; list a mounted copy as {{NAME: FOLDER}}"


def _is_mounted(settings: PodSettings, path: str, data_sets: Collection[str]) -> bool:
    """Return whether the pods of one of some data sets have a path."""
    for container in settings.template.get("spec", {}).get("containers", ()):
        for mount in container.get("volumeMounts", ()):
            users = settings.only_for.get(mount["name"])
            is_given = users is None or any(name in users for name in data_sets)
            if is_given and PurePosixPath(path).is_relative_to(mount["mountPath"]):
                return True
    return False


def _obstacle_to_pod(policy: SitePolicy, scope: JobScope) -> str | None:
    """Return what a training pod cannot do for a job, if anything."""
    config = scope.config
    if config.project:
        return "serve a project"
    if not config.traits.trains:
        return "run an algorithm that does not train"
    if config.traits.has_queries:
        return "answer an algorithm's queries"
    if scope.training.vectorize:
        return "use training.vectorize"
    if _has_remote_data(policy, config.data.name):
        return f"read the site's data set {config.data.name} over the network"
    return None


def _has_remote_data(policy: SitePolicy, name: str) -> bool:
    """Return whether a data set is in a database or an object store, or has to be downloaded."""
    entry = policy.data.get(name)
    if entry is None:  # the policy's rules refuse the job
        return False
    if entry.path is None and declared_format(policy, name) in _DOWNLOADED:
        return True
    return any(is_database_url(path) or is_object_url(path) for path in paths_of(entry))


def _has_remote_base(policy: SitePolicy, config: ClientConfig) -> bool:
    """Return whether a built-in model has a base that the policy allows, but of which the site has no copy."""
    folders = {base.stated: base.folder for base in policy.bases}
    parameters = config.model.parameters
    entry = matching_base(folders, parameters.get("base"), parameters.get("revision"))
    return config.trainer is None and entry is not None and folders[entry] is None


def _check_needs_no_pod(scope: JobScope, obstacle: str) -> None:
    """Raise `RefusedError` if a job has something that only a pod may run or hold."""
    fields = {"code": scope.code, "image": scope.image, "gpus": scope.gpus, "resources": scope.resources}
    fields["nodes"] = scope.config.nodes
    for field, value in fields.items():
        if value:
            problem = f"at this site, a job with {field} runs in a training pod, which cannot {obstacle}"
            raise RefusedError(f"{field}: {problem}; change that, or submit the job without {field}")
