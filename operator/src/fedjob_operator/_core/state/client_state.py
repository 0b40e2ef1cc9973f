"""Decide whether the clients of a job get claims for their state, and warn if that is at risk or was lost.

A client's state is what it keeps between rounds, such as personal layers or Scaffold's arrays. With secure aggregation
it also keeps its update, which must not change once the sum is sealed: once its parties and their inputs are fixed.
The builder of pods asks about the PersistentVolumeClaims, and the warnings go into the status after each round.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from fedjob_operator._api.resolve import is_secure, scripts_of, traits
from fedjob_operator._api.spec import ClientGroup, FederatedJobSpec
from fedjob_operator._api.types import as_object, entries
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_operator._core.state.clients import client_group, client_titles
from fedjob_protocol._privacy.settings import PrivacyUnit, differential
from fedjob_protocol.aggregator_api import Notice, RoundRecord

FOR_PODS: Final = "set spec.clientState.persistent to true"
FOR_MEMBERS: Final = "start external clients with a --state-dir that lasts"
STATE_VOLUME: Final = "fedjob-state"
STATE_FOLDER: Final = "/home/fedjob/state"
"""The state of a client. It is deleted with the pod, unless a claim is mounted there."""


def wants_state_claims(spec: FederatedJobSpec) -> bool:
    """Return whether a job asks for claims for its clients' state, or is known to need them."""
    if spec.client_state is not None:
        return spec.client_state.persistent
    needs_claims = traits(spec).keeps_memory or bool(spec.training.local_baseline)
    has_personal_layers = bool(spec.model.exclude)
    # A script usually keeps its optimizer. For one in an archive or an image, the drafted manifest asks for claims.
    has_script_from_git = spec.code is not None and spec.code.git is not None and bool(scripts_of(spec))
    return needs_claims or ((has_personal_layers or has_script_from_git) and _can_provision(spec))


def has_state_claims(job: FederatedJob) -> bool:
    """Return whether the clients of an accepted job get claims, for their state or for sealed updates."""
    if wants_state_claims(job.spec):
        return True
    has_opted_out = job.spec.client_state is not None
    return not has_opted_out and bool(job.status.keeps_sealed_updates)


def has_lasting_state(job: FederatedJob, group: ClientGroup) -> bool:
    """Return whether the state of a group's clients is on volumes that outlast their pods."""
    has_ledgers = differential(job.spec.privacy, PrivacyUnit.RECORD) is not None  # these give each client a claim too
    return has_state_claims(job) or has_ledgers or _brings_volume(group)


def keeps_sealed_updates(spec: FederatedJobSpec) -> bool:
    """Return whether the parties of a new job get claims by default: after the seal, they must not lose their input."""
    return is_secure(spec) and _can_provision(spec) and any(not group.external for group in spec.client_groups)


def _can_provision(spec: FederatedJobSpec) -> bool:
    """Return whether new claims are likely to get volumes. A job that brings its own claim may lack a provisioner."""
    storage = spec.aggregator.storage
    return storage.claim_name is None or storage.storage_class_name is not None


def state_warnings(job: FederatedJob, record: RoundRecord) -> Iterator[tuple[str, str]]:
    """Yield reason and message of each warning about the state of a round's clients."""

    def with_notice(notice: Notice) -> list[int]:
        return [item.client for item in record.contributors if notice in (item.notices or ())]

    def remedy(clients: Sequence[int]) -> str:
        remedies = {FOR_MEMBERS if client_group(job, client).external else FOR_PODS for client in clients}
        return ", and ".join(sorted(remedies))

    if _risks_sealed_updates(job):
        risk = (
            "a pod that is replaced after the seal trains again, and if its update differs, as on another type of CPU"
        )
        cure = (
            FOR_PODS if _can_provision(job.spec) else f"{FOR_PODS}, with a storageClassName unless there is a default"
        )
        yield "SealedUpdateNotKept", f"the clients have no claims, so {risk}, the job fails with SealBroken; {cure}"
    if unkept := with_notice(Notice.STATE_NOT_KEPT):
        risk = "has no lasting volume, so a new process starts without it, and the model may change"
        yield Notice.STATE_NOT_KEPT.value, f"the state of {client_titles(job, unkept)} {risk}; {remedy(unkept)}"
    if unstored := with_notice(Notice.STATE_NOT_STORABLE):
        risk = "cannot be stored, so a restart or a repeated round may change the model; the client's log has the cause"
        cure = "let the trainer inherit from Stateful, or raise spec.clientState.size if the volume is full"
        yield Notice.STATE_NOT_STORABLE.value, f"the state of {client_titles(job, unstored)} {risk}: {cure}"
    if lost := record.lost_state:
        loss = f"{client_titles(job, lost)} trained round {record.round} without the state of earlier rounds"
        if set(lost) & set(unkept):
            cure = remedy(lost)
        elif set(lost) & set(unstored):
            cure = "see StateNotStorable"
        else:
            cure = "keep the client's state folder or claim"
        yield "StateLost", f"{loss}, so the model may differ from that of an undisturbed job; {cure}"


def _risks_sealed_updates(job: FederatedJob) -> bool:
    """Return whether a party on a cluster has only the scratch space of its pod."""
    spec = job.spec
    is_on_cluster = job.status.images is not None
    if not is_on_cluster or not is_secure(spec):
        return False
    return not all(group.external or has_lasting_state(job, group) for group in spec.client_groups)


def _brings_volume(group: ClientGroup) -> bool:
    """Return whether the templates of a group put the state folder on a lasting volume."""
    pod = as_object(as_object(group.template).get("spec"))
    lasting = {str(as_object(claim.get("metadata")).get("name")) for claim in group.volume_claim_templates}
    for volume in entries(pod.get("volumes")):
        lasting_sources = volume.keys() - {"name", "emptyDir", "ephemeral"}
        if lasting_sources:
            lasting.add(str(volume.get("name")))
    if STATE_VOLUME in lasting:
        return True
    # Otherwise the state folder has to lie below the mount of a lasting volume.
    containers = entries(pod.get("containers"))
    client = next((container for container in containers if container.get("name") == "client"), {})
    variables = {str(variable.get("name")): variable.get("value") for variable in entries(client.get("env"))}
    folder = f"{variables.get('FEDJOB_STATE_DIR') or STATE_FOLDER}/"
    mounts = [{"name": "home", "mountPath": "/home/fedjob"}, *entries(client.get("volumeMounts"))]
    paths = [str(mount.get("mountPath")).rstrip("/") for mount in mounts if str(mount.get("name")) in lasting]
    return any(folder.startswith(f"{path}/") for path in paths)
