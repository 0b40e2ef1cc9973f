"""The parts of a pod that bring it the job's code.

The command line packs the files of a custom trainer or algorithm into a ConfigMap, which ``spec.code`` names. The
builder of pods mounts that into the clients and aggregators that import from it.
"""

from typing import Final

from fedjob_operator._api.resolve import runs_own_code
from fedjob_operator._api.spec import CodeSpec
from fedjob_operator._api.types import Document
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import client_group
from fedjob_protocol._registry.references import ALGORITHM_VARIABLE, PATH_VARIABLE, module_of
from fedjob_protocol._user_code.settings import ARCHIVE_KEY, ARCHIVE_VARIABLE, DIGEST_VARIABLE

CODE_FOLDER: Final = "/fedjob-code"
"""Mount path of the ConfigMap."""
VOLUME: Final = "fedjob-code"


def code_of(job: FederatedJob, index: int) -> CodeSpec | None:
    """Return the code of a client, if it gets any. Evaluator and servers have that of client 0."""
    code = job.spec.code
    group = client_group(job, index)
    if code is None or not runs_own_code(job.spec, group):
        return None
    is_for_group = not code.groups or group.name in code.groups  # an empty list means all groups
    return code if is_for_group else None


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
    code = job.spec.code
    if code is None or code.fallback:  # a fallback only stands in for a trainer that the image lacks
        return None
    has_custom_algorithm = bool(module_of(job.spec.strategy.name))
    return code if has_custom_algorithm else None


def code_volumes(code: CodeSpec | None, container: Document) -> list[Document]:
    """Return the volume with the code, and mount it into a container."""
    if code is None:
        return []
    container["env"] += [
        {"name": ARCHIVE_VARIABLE, "value": f"{CODE_FOLDER}/{ARCHIVE_KEY}"},
        {"name": DIGEST_VARIABLE, "value": code.digest},
    ]
    container["volumeMounts"].append({"name": VOLUME, "mountPath": CODE_FOLDER, "readOnly": True})
    return [{"name": VOLUME, "configMap": {"name": code.config_map}}]
