"""Which pods get the job's code, and the init container that brings them its bundle."""

from typing import Final

from fedjob_operator._api.code import algorithm_code, group_code, has_bundle
from fedjob_operator._api.settings import JobSettings
from fedjob_operator._api.spec import CodeSpec
from fedjob_operator._api.types import Document
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.access import bundle_variables
from fedjob_operator._build.code_steps import PACKAGES, SCRATCH, empty_volume, making_steps, mount, step_container
from fedjob_operator._build.merging import merged
from fedjob_operator._build.names import INSTALL_CONTAINER, service_host
from fedjob_operator._core.lifecycle.preparation import only_serves
from fedjob_operator._core.state.clients import client_group
from fedjob_operator._core.state.conditions import is_finished
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol._codes.routes import AGGREGATOR_PORT
from fedjob_protocol._kubernetes.pods.restricted import env_entries
from fedjob_protocol._user_code.preparation import CodeTask, Download, store_in
from fedjob_protocol._user_code.settings import installed_variables

CLIENT_PATIENCE_SECONDS: Final = 300
"""Long enough for an aggregator to be replaced, since a client whose pod fails may be given up."""
AGGREGATOR_PATIENCE_SECONDS: Final = 30
"""Short, so that the status names the cause. The kubelet tries again."""
_INSTALLED: Final = f"/{PACKAGES}/installed"


def code_of(job: FederatedJob, index: int) -> CodeSpec | None:
    """Return the code of a client, if it gets any. Evaluator and servers have that of client 0."""
    return group_code(job.spec, client_group(job, index))


def with_client_code(spec: Document, job: FederatedJob, index: int, url: str | None, settings: JobSettings) -> Document:
    """Return the generated spec of a client, the evaluator or a model server, in which the program gets the code.

    ``url`` is that of a pod with the bundle. After the templates, `complete_steps` has to follow.
    """
    if code_of(job, index) is None:
        return spec
    download = _download(job, url, CLIENT_PATIENCE_SECONDS)
    task = CodeTask(scratch=SCRATCH, download=download, target=_INSTALLED)
    return _with_steps(spec, job, task, [], settings)


def with_aggregator_code(
    spec: Document, job: FederatedJob, volume: Document, url: str | None, settings: JobSettings
) -> Document:
    """Return the generated spec of an aggregator that keeps the bundle on the mounted ``volume``, and may run it."""
    if not has_bundle(job.spec) or is_finished(job.status) or only_serves(job):
        return spec
    download = _download(job, url, AGGREGATOR_PATIENCE_SECONDS)
    target = _INSTALLED if algorithm_code(job.spec) else None
    if download is None:
        return _with_steps(spec, job, CodeTask(scratch=SCRATCH, target=target), [], settings) if target else spec
    store = store_in(volume["mountPath"], job.training_uid)
    task = CodeTask(scratch=SCRATCH, download=download, store=store, target=target)
    return _with_steps(spec, job, task, [dict(volume)], settings)


def _download(job: FederatedJob, url: str | None, patience_seconds: int) -> Download | None:
    code = job.status.code
    if code is None or code.digest is None:
        return None
    any_aggregator = f"https://{PodRole.AGGREGATOR}@{service_host(job)}:{AGGREGATOR_PORT}"
    urls = (url, any_aggregator) if url else (any_aggregator,)
    return Download(digest=code.digest, bytes=code.bytes or 0, urls=urls, patience_seconds=patience_seconds)


def _with_steps(
    spec: Document, job: FederatedJob, task: CodeTask, mounts: list[Document], settings: JobSettings
) -> Document:
    """Add the steps. Without a download, the pod makes the bundle itself, as the preparing pod does."""
    if task.download:
        install = step_container(INSTALL_CONTAINER, "install", task, [mount(PACKAGES, writes=True), *mounts])
        install["env"] += bundle_variables(job)
        steps = [install]
        volumes: list[Document] = []
    else:
        steps, volumes = making_steps(job, task, settings)
    (program,) = spec["containers"]
    if task.target:
        packages = mount(PACKAGES, writes=True)  # Python adds the bytecode of the modules that it imports
        program = merged(program, {"env": env_entries(installed_variables(task.target)), "volumeMounts": [packages]})
    volumes = [*spec["volumes"], *volumes, empty_volume(PACKAGES)]
    return {**spec, "initContainers": steps, "containers": [program], "volumes": volumes}
