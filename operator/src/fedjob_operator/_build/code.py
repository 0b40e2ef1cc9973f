"""The parts of a pod that bring it the job's code.

The builder of pods mounts an archive's ConfigMap into the clients and aggregators that import from it. Code from Git,
and code with requirements, comes through the init containers of `code_steps` instead.
"""

from typing import Final

from fedjob_operator._api.code import algorithm_code, group_code, needs_preparation
from fedjob_operator._api.settings import JobSettings
from fedjob_operator._api.spec import CodeSpec
from fedjob_operator._api.status import training_end
from fedjob_operator._api.types import Document
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._build.code_steps import with_code_steps
from fedjob_operator._build.pod_parts import env_entries
from fedjob_operator._core.state.clients import client_group
from fedjob_operator._core.state.conditions import is_finished
from fedjob_protocol._registry.references import ALGORITHM_VARIABLE, PATH_VARIABLE, module_of
from fedjob_protocol._user_code.settings import ARCHIVE_KEY, ARCHIVE_VARIABLE, DIGEST_VARIABLE

CODE_FOLDER: Final = "/fedjob-code"
"""Mount path of the ConfigMap."""
VOLUME: Final = "fedjob-code"


def code_of(job: FederatedJob, index: int) -> CodeSpec | None:
    """Return the code of a client, if it gets any. Evaluator and servers have that of client 0."""
    return group_code(job.spec, client_group(job, index))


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


def aggregator_code(job: FederatedJob) -> CodeSpec | None:
    """Return the code of the aggregators, if they get any."""
    code = algorithm_code(job.spec)
    # A model must be available even if its repository or the index is not, and serving it needs no algorithm.
    only_serves = is_finished(job.status) or training_end(job.status) or job.spec.aggregator.storage.read_only
    return None if only_serves and needs_preparation(code) and job.status.code and job.status.code.is_prepared else code


def with_code(spec: Document, job: FederatedJob, code: CodeSpec | None, settings: JobSettings) -> Document:
    """Return a generated spec in which the program gets the code."""
    if code is None:
        return spec
    if needs_preparation(code):
        return with_code_steps(spec, job, code, settings)
    (container,) = spec["containers"]
    container["env"] += env_entries(
        {ARCHIVE_VARIABLE: f"{CODE_FOLDER}/{ARCHIVE_KEY}", DIGEST_VARIABLE: code.digest or ""}
    )
    container["volumeMounts"].append({"name": VOLUME, "mountPath": CODE_FOLDER, "readOnly": True})
    return {**spec, "volumes": [*spec["volumes"], {"name": VOLUME, "configMap": {"name": code.config_map}}]}
