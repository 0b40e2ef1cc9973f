"""Check ``data.claimName``, with what each group and the evaluator inherit from ``spec.data``."""

from collections.abc import Iterator

from fedjob_operator._api.data_claims import data_of_programs
from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import evaluation_modes
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.types import EvaluationMode
from fedjob_protocol._storage.object_urls import url_parts
from fedjob_protocol._user_code.sources import leaves_folder


def claim_problems(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the claims that a program cannot mount, and the paths that are not on their claim."""
    groups = enumerate(spec.client_groups)
    external = {f"spec.clientGroups[{position}].data" for position, group in groups if group.external}
    for field, data in data_of_programs(spec).items():
        if data.claim_name is None:
            continue
        if field in external:
            remedy = "set it only in the data of groups with pods, and in spec.evaluation.data"
            yield Problem(f"{field}.claimName", f"is {data.claim_name}, but external groups have no pods; {remedy}")
        elif data.path and (url_parts(data.path) or leaves_folder(data.path)):
            remedy = "write it relative to the root of that claim, or remove claimName"
            yield Problem(f"{field}.path", f"is not a path on the claim {data.claim_name}; {remedy}")
    if _evaluator_lacks_data(spec):
        cause = "missing; the evaluator runs the first group's trainer, but does not get that group's claim"
        yield Problem("spec.evaluation.data", f"{cause}; name a claim here, or set spec.evaluation.modes to [Clients]")


def _evaluator_lacks_data(spec: FederatedJobSpec) -> bool:
    first = spec.client_groups[0].data
    if first is None or first.claim_name is None or EvaluationMode.EVALUATOR not in evaluation_modes(spec):
        return False
    shared = spec.data
    has_shared_data = shared is not None and (shared.claim_name or url_parts(shared.path or "") or first.name)
    return spec.evaluation.data is None and not has_shared_data
