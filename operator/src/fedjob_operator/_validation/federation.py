"""Check a spec whose clients are the sites of a federation.

Such a spec has one external group that names the federation. Its sites have joined once, so they need no tokens, and
each approves the job's settings before it takes part. The checks run before a job is accepted.
"""

from collections.abc import Iterator

from fedjob_operator._api.problems import Problem
from fedjob_operator._api.resolve import federation_of
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_protocol._user_code.settings import FLOWER_PACKAGE


def federation_contradictions(spec: FederatedJobSpec) -> Iterator[Problem]:
    """Yield the fields that contradict ``external.federation``. The CRD states these rules in CEL, too."""
    groups = {index: group.external for index, group in enumerate(spec.client_groups) if group.external}
    for index, external in groups.items():
        path = f"spec.clientGroups[{index}].external"
        if external.federation and external.token_secret_ref:
            yield Problem(f"{path}.tokenSecretRef", "is not for a federation, whose sites need no tokens; remove it")
        if external.federation and external.min_clients > 1:
            remedy = "to go on without some sites, set spec.minClients and spec.roundPolicy.minReports"
            yield Problem(f"{path}.minClients", f"is not for a federation, which has a slot for each site; {remedy}")
    if federation_of(spec) and len(groups) > 1:
        message = f"have {len(groups)} external groups, but that of a federation must be the only one"
        yield Problem("spec.clientGroups", f"{message}; invite the other clients to the federation")


def unapprovable(spec: FederatedJobSpec, *, on_cluster: bool) -> Iterator[Problem]:
    """Yield the settings that sites cannot approve, since their effect is unknown before the job starts."""
    if federation_of(spec) is None:
        return
    is_flower = any((group.trainer or "").partition(":")[0] == FLOWER_PACKAGE for group in spec.client_groups)
    if is_flower and "stage" in spec.model.parameters:
        cause = "a ServerApp chooses the settings of each round, so the sites of a federation cannot approve them"
        yield Problem("spec.clientGroups", f"{cause}; run the app as a manifest, from `fedjob init --flower`")
    if on_cluster and spec.model.init_from and spec.model.init_from.federated_job is None:
        cause = "the sites of a federation approve the digest of the initial model, but the operator reads no files"
        yield Problem("spec.model.initFrom", f"{cause}; use federatedJob, or `fedjob run` with the file")
