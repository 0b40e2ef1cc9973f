"""Check ``data.claimName``, with what each group and the evaluator inherit from ``spec.data``."""

from collections.abc import Iterator

from fedjob_operator._api.data_claims import data_of_programs
from fedjob_operator._api.problems import Problem
from fedjob_operator._api.spec import FederatedJobSpec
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
