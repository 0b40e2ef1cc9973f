"""Decide whether the clients of a job get claims for their state, and warn if that is at risk or was lost."""

from collections.abc import Iterator, Sequence
from typing import Final

from fedjob_operator.api.resolve import traits
from fedjob_operator.api.spec import FederatedJobSpec
from fedjob_operator.api.v1alpha1 import FederatedJob
from fedjob_operator.core.clients import client_group, client_title
from fedjob_protocol.aggregator_api import Notice, RoundRecord
from fedjob_protocol.errors import shortened

MAX_NAMED: Final = 3
FOR_PODS: Final = "set spec.clientState.persistent to true"
FOR_MEMBERS: Final = "start members with a --state-dir that lasts"


def wants_state_claims(spec: FederatedJobSpec) -> bool:
    """Return whether a job asks for claims for its clients' state, or is known to need them."""
    if spec.client_state is not None:
        return spec.client_state.persistent
    # A job that brings the aggregator's claim may be on a cluster that provisions none. Personal layers ran there.
    storage = spec.aggregator.storage
    can_provision = storage.claim_name is None or storage.storage_class_name is not None
    needs_claims = traits(spec).keeps_memory or bool(spec.training.local_baseline)
    return needs_claims or (bool(spec.model.exclude) and can_provision)


def state_warnings(job: FederatedJob, record: RoundRecord) -> Iterator[tuple[str, str]]:
    """Yield reason and message of each warning about the state of a round's clients."""

    def named(clients: Sequence[int]) -> str:
        return shortened([client_title(job, client) for client in clients], MAX_NAMED)

    def with_notice(notice: Notice) -> list[int]:
        return [item.client for item in record.contributors if notice in (item.notices or ())]

    def remedy(clients: Sequence[int]) -> str:
        remedies = {FOR_MEMBERS if client_group(job, client).external else FOR_PODS for client in clients}
        return ", and ".join(sorted(remedies))

    if unkept := with_notice(Notice.STATE_NOT_KEPT):
        risk = "has no lasting volume, so a new process starts without it, and the model may change"
        yield Notice.STATE_NOT_KEPT.value, f"the state of {named(unkept)} {risk}; {remedy(unkept)}"
    if unstored := with_notice(Notice.STATE_NOT_STORABLE):
        risk = "cannot be stored, so a restart or a repeated round may change the model; the client's log has the cause"
        cure = "let the trainer inherit from Stateful, or raise spec.clientState.size if the volume is full"
        yield Notice.STATE_NOT_STORABLE.value, f"the state of {named(unstored)} {risk}: {cure}"
    if lost := record.lost_state:
        loss = f"{named(lost)} trained round {record.round} without the state of earlier rounds"
        cure = "see StateNotStorable" if set(lost) & set(unstored) else "keep the client's state folder or claim"
        cure = remedy(lost) if set(lost) & set(unkept) else cure
        yield "StateLost", f"{loss}, so the model may differ from that of an undisturbed job; {cure}"
