"""Keep the claims of aggregators and clients after their job, and hand them to a job that continues it.

Two annotations of a PersistentVolumeClaim serve this. Its record has what is needed to continue its rounds, such as the
spec. Its holder is the one job that may use it. Another job replaces the holder, by resource version, only when that
and its pods are gone. All jobs take the claims of standbys in the same order, so the first claim decides between
two of them. The clients' claims follow: their names derive from the record.
"""

import logging
from collections.abc import Iterable, Iterator
from functools import partial
from typing import Final

from fedjob_operator._adapters.kube.client import KubeClient
from fedjob_operator._adapters.kube.documents import CLAIMS, JOBS, PODS, SERVICES, JobKey, label, meta, name_of, uid_of
from fedjob_operator._api.common_metadata import CommonMetadata
from fedjob_operator._api.resolve import nodes_of
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.stateless import STATE_VOLUME, has_state_claims
from fedjob_operator._api.status_models import KeptVolume
from fedjob_operator._api.types import Document, WhenDeleted, as_object, entries
from fedjob_operator._api.v1alpha1 import JOB_LABEL, JOB_UID_LABEL, KIND, ROLE_LABEL, FederatedJob
from fedjob_operator._api.volumes import (
    CLAIM_ANNOTATION,
    HOLDER_ANNOTATION,
    RECORD_ANNOTATION,
    START_ANEW,
    VOUCHED_ANNOTATION,
    VolumeRecord,
    holder_of,
    record_of,
    recorded_spec,
)
from fedjob_operator._build.common_metadata import ObjectMetadata
from fedjob_operator._build.names import MANAGED_BY_LABEL, MANAGER, claim_name, claim_prefix, owned, service_name
from fedjob_operator._core.state.clients import node_suffix
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._validation.volumes import mismatch
from fedjob_protocol._codes.errors import FedJobError, shortened
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._kubernetes.errors import ApiRefusedError

log = logging.getLogger(__name__)
RESTORED_LABEL: Final = "velero.io/restore-name"


class VolumeRefusedError(FedJobError):
    """A job cannot have the volume that it has to continue."""

    def __init__(self, reason: Reason, message: str) -> None:
        super().__init__(message)
        self.reason = reason


def is_leftover(document: Document, job_name: str) -> bool:
    """Return whether an object was made for a job of this name and has lost its owner, as in a restore."""
    is_ours = (label(document, MANAGED_BY_LABEL), label(document, JOB_LABEL)) == (MANAGER, job_name)
    return is_ours and not meta(document).get("ownerReferences")


class Volumes:
    """The claims of one job. Its methods raise `ApiError`."""

    def __init__(self, api: KubeClient, key: JobKey, chart_metadata: CommonMetadata | None = None) -> None:
        self._api = api
        self._key = key
        self._chart_metadata = chart_metadata
        self.recorded: object = None
        """The job's `_version` when `keep` last wrote the record."""

    def is_kept(self, job: FederatedJob) -> bool:
        """Return whether `keep` has nothing new to write."""
        return self.recorded == _version(job)

    async def keep(self, job: FederatedJob) -> None:
        """Annotate the claims with the job, and the job with its first claim.

        All claims also lose their owner reference, unless the spec says that they are deleted with the job.
        """
        status = job.status
        names = tuple(claim_name(job, index) for index in range(job.spec.aggregator.replicas))
        first_job = status.volume.job if status.volume else self._key.name
        restart = job.restart if job.restart.number else None
        volume = KeptVolume(
            claims=names, job=first_job, job_uid=job.training_uid, recovery=status.recovery, restart=restart
        )
        client_claims = await self._client_claims(volume)
        for claim in client_claims:
            await self._write(job, claim, {}, ends_with_job=_deletes_claims(job))
        record = VolumeRecord(
            volume=volume,
            state_claims=_state_indices(volume, client_claims),
            namespace=self._key.namespace,
            spec=recorded_spec(job.spec),
            accepted_by=status.accepted_by,
            layout=status.layout,
            columns=status.columns,
            code=status.code,
            late_indices=status.clients.late_indices,
        )
        for claim in await self._existing(names):
            if label(claim, MANAGED_BY_LABEL) == MANAGER:  # the chart's admission policy protects all others
                await self._write_holder(job, claim, record, may_own=True)
        await self._annotate_job(job, names[0])
        self.recorded = _version(job)

    async def _annotate_job(self, job: FederatedJob, claim: str) -> None:
        mark = f"{self._key.name}/{claim}"
        if job.metadata.annotations.get(CLAIM_ANNOTATION) == mark:
            return
        patch = {"metadata": {"uid": self._key.uid, "annotations": {CLAIM_ANNOTATION: mark}}}
        try:
            await self._api.patch(JOBS, self._key.namespace, self._key.name, patch)
        except ApiRefusedError as error:
            if error.is_conflict:
                raise
            log.warning("cannot annotate the job, so a restore may need storage.continueFrom: %s", error)

    async def spec_of_last_round(self, job: FederatedJob) -> FederatedJobSpec | None:
        """Return the spec that `keep` has recorded for this very job; it lacks the templates of clients."""
        claim = await self._api.get(CLAIMS, self._key.namespace, claim_name(job, 0))
        try:
            record = record_of(claim) if claim else None
        except ValueError:
            return None
        return record.spec if record and record.volume.job_uid == self._key.uid else None

    async def take(self, job: FederatedJob) -> VolumeRecord | None:
        """Become the holder of the volume that a new job continues; ``None`` if it starts with an empty one.

        Raises:
            VolumeRefusedError: It has to continue one, but cannot.
        """
        if name := job.spec.aggregator.storage.continue_from:
            return await self._take(job, name)
        if job.status.restart:  # its claims are those of its own earlier start
            return None
        try:
            name = await self._restored_claim(job)
            return await self._take(job, name) if name else None
        except VolumeRefusedError as error:
            anew = f"to start at round 0 instead, annotate the job with {CLAIM_ANNOTATION}={START_ANEW}"
            raise VolumeRefusedError(error.reason, f"this job looks restored: {error}; {anew}") from error

    async def _restored_claim(self, job: FederatedJob) -> str | None:
        """Return the claim of a job from a backup. A manifest that is only applied again has none."""
        key = self._key
        annotation = job.metadata.annotations.get(CLAIM_ANNOTATION, "")
        if annotation == START_ANEW:
            return None
        if annotation.startswith(f"{key.name}/"):  # JOB/CLAIM; a copy of the job under another name ignores it
            return annotation.removeprefix(f"{key.name}/") or None
        listed = await self._api.list(CLAIMS, key.namespace, labels=f"{JOB_LABEL}={key.name}")
        kept = [claim for claim in listed if is_leftover(claim, key.name) and "-aggregator-" in name_of(claim)]
        if not kept:
            return None
        # Earlier jobs of this name may have left claims too. A restored Service has the id of the job in the backup.
        service = await self._api.get(SERVICES, key.namespace, service_name(job))
        earlier_uid = label(service, JOB_UID_LABEL) if service and is_leftover(service, key.name) else key.uid
        if job_claims := [claim for claim in kept if label(claim, JOB_UID_LABEL) in (earlier_uid, key.uid)]:
            return name_of(job_claims[0])
        is_job_restored = RESTORED_LABEL in job.metadata.labels
        if names := [name_of(claim) for claim in kept if is_job_restored or _is_restored(claim)]:
            suggested = names[0] if len(names) == 1 else "CLAIM"
            how = f"annotate the job with {CLAIM_ANNOTATION}={key.name}/{suggested}"
            raise VolumeRefusedError(Reason.CANNOT_CONTINUE, f"to continue from {shortened(names, 5, ' or ')}, {how}")
        return None

    async def _take(self, job: FederatedJob, name: str) -> VolumeRecord:
        record = await self._fitting_record(job, name)
        claims = await self._existing(record.volume.claims)
        other_holders = {holder_of(claim) for claim in claims} - {(self._key.name, self._key.uid)}
        for holder_name, holder_uid in other_holders:
            await self._check_gone(job, claim=name, name=holder_name, uid=holder_uid)
        await self._check_state_claims(job, record)
        for claim in claims:
            await self._write_holder(job, claim, record, may_own=False)
        return record

    async def _client_claims(self, volume: KeptVolume) -> list[Document]:
        """Return the clients' claims of a training, whichever of its jobs has created them."""
        claims = await self._api.list(CLAIMS, self._key.namespace, labels=f"{MANAGED_BY_LABEL}={MANAGER}")
        prefix = claim_prefix(volume.job, volume.job_uid, volume.restart)
        named = (claim for claim in claims if name_of(claim).startswith(prefix))
        of_clients = (claim for claim in named if not name_of(claim).startswith(f"{prefix}{PodRole.AGGREGATOR}-"))
        return [claim for claim in of_clients if not meta(claim).get("deletionTimestamp")]

    async def _check_state_claims(self, job: FederatedJob, record: VolumeRecord) -> None:
        """Refuse to train without a claim that has had a client's state."""
        spec = job.spec
        if spec.aggregator.storage.read_only or not any(has_state_claims(spec, group) for group in spec.client_groups):
            return
        volume = record.volume
        existing = set(map(name_of, await self._client_claims(volume)))
        if missing := [name for name in _state_claims(spec, record) if name not in existing]:
            names = shortened(missing, 3)
            raise VolumeRefusedError(
                Reason.CANNOT_CONTINUE,
                f"the clients' state was on the claims {names}, which are gone; restore them, or start from the model "
                "with model.initFrom. If the clients keep nothing between rounds, set clientState.persistent to false",
            )

    async def _fitting_record(self, job: FederatedJob, name: str) -> VolumeRecord:
        """Return the record of a claim that fits the job, with a claim for each of its aggregators."""
        refusal = partial(VolumeRefusedError, Reason.CANNOT_CONTINUE)
        claim = await self._api.get(CLAIMS, self._key.namespace, name)
        if claim is None or meta(claim).get("deletionTimestamp"):
            raise refusal(f"there is no claim {name} in namespace {self._key.namespace}; restore it")
        try:
            record = record_of(claim)
        except ValueError as error:
            raise refusal(
                f"the annotation {RECORD_ANNOTATION} of claim {name} is damaged, or of a newer fedjob"
            ) from error
        if record is None:
            labels = f"{MANAGED_BY_LABEL}={MANAGER} {JOB_LABEL}={self._key.name} {JOB_UID_LABEL}=UID"
            raise refusal(
                f"claim {name} has no record of a job; if it has the rounds of one with this spec, label it {labels}, "
                f"with the jobUid in its manifest.json, and annotate it {VOUCHED_ANNOTATION}={self._key.name}"
            )
        if problem := mismatch(job, claim, record):
            raise refusal(problem)
        count = job.spec.aggregator.replicas
        names = record.volume.claims
        if count == 1 and len(names) == 1:
            names = (name,)  # the claim may be a copy, whose record has the name of the original
        elif record.spec is None:
            # Such a record may list only this claim. The names of the others differ in the last digit, their index.
            names = tuple(f"{name[:-1]}{index}" for index in range(count))
        if name not in names or len(names) != count:
            raise refusal(f"the job needs an aggregator for each of the claims {', '.join(names)}, under these names")
        return record.model_copy(update={"volume": record.volume.model_copy(update={"claims": names})})

    async def _check_gone(self, job: FederatedJob, claim: str, name: str, uid: str) -> None:
        """Refuse while a claim's holder, the job with ``name`` and ``uid``, or its aggregators or clients exist.

        A holder with ``readOnly`` is deleted in favour of a job that trains. So are pods that a restore has left.
        """
        api = self._api
        namespace = self._key.namespace
        holder = await api.get(JOBS, namespace, name) if name else None
        if holder is not None and uid_of(holder) == uid:
            storage = as_object(as_object(holder["spec"].get("aggregator")).get("storage"))
            holder_gives_way = storage.get("readOnly") and not job.spec.aggregator.storage.read_only
            if not holder_gives_way:
                raise VolumeRefusedError(Reason.VOLUME_IN_USE, f"claim {claim} belongs to job {name}, which exists")
            await api.delete(JOBS, namespace, name, uid=uid)
        pods = await api.list(PODS, namespace, labels=f"{JOB_UID_LABEL}={uid}")
        for pod in pods:
            if is_leftover(pod, name) and not meta(pod).get("deletionTimestamp"):
                await api.delete(PODS, namespace, name_of(pod), uid=uid_of(pod))
        if writers := [name_of(pod) for pod in pods if label(pod, ROLE_LABEL) in (PodRole.AGGREGATOR, PodRole.CLIENT)]:
            message = f"waiting for the end of pod {min(writers)}, which uses {claim} or a client's claim"
            raise VolumeRefusedError(Reason.VOLUME_IN_USE, message)

    async def _existing(self, names: Iterable[str]) -> list[Document]:
        return [claim for name in names if (claim := await self._api.get(CLAIMS, self._key.namespace, name))]

    async def _write_holder(self, job: FederatedJob, claim: Document, record: VolumeRecord, *, may_own: bool) -> None:
        """Write holder and record. ``may_own`` allows an owner reference, and is true once the job trains."""
        storage = job.spec.aggregator.storage
        annotations = {HOLDER_ANNOTATION: f"{self._key.name}/{self._key.uid}"}
        if not storage.read_only:
            annotations[RECORD_ANNOTATION] = record.model_copy(update={"claim_uid": uid_of(claim)}).text()
        await self._write(
            job, claim, annotations, ends_with_job=may_own and _deletes_claims(job) and not storage.claim_name
        )

    async def _write(
        self, job: FederatedJob, claim: Document, annotations: dict[str, str], *, ends_with_job: bool
    ) -> None:
        """Give a claim the job's labels, some annotations, and an owner only if it is deleted with the job."""
        storage = job.spec.aggregator.storage
        common = ObjectMetadata.of(self._chart_metadata, job.spec.common_metadata)
        # A job that only reads the claim changes none of its values.
        labelled = common.added_to(claim) if storage.read_only else common.renewed_in(claim, built={})
        metadata = labelled["metadata"]
        if not storage.read_only:
            owned_metadata = owned(job, "v1", "PersistentVolumeClaim", name_of(claim))["metadata"]
            owners = [
                reference for reference in entries(metadata.get("ownerReferences")) if reference.get("kind") != KIND
            ]
            if ends_with_job:
                owners += owned_metadata["ownerReferences"]
            metadata["labels"] = {**metadata["labels"], **owned_metadata["labels"]}
            if owners or "ownerReferences" in metadata:
                metadata["ownerReferences"] = owners
        if annotations:
            metadata["annotations"] = {**as_object(metadata.get("annotations")), **annotations}
        if metadata != meta(claim):
            await self._api.replace(CLAIMS, self._key.namespace, {**claim, "metadata": metadata})


def _version(job: FederatedJob) -> object:
    """Return a value that changes whenever the record of a job may."""
    return job.metadata.generation, job.status.recovery, job.status.edits, job.status.restart


def _deletes_claims(job: FederatedJob) -> bool:
    return job.spec.aggregator.storage.retention_policy.when_deleted is WhenDeleted.DELETE


def _state_prefix(volume: KeptVolume) -> str:
    return f"{claim_prefix(volume.job, volume.job_uid, volume.restart)}{STATE_VOLUME}-"


def _state_claims(spec: FederatedJobSpec, record: VolumeRecord) -> Iterator[str]:
    """Yield the names of the claims with the clients' state. A client with several nodes has one for each."""
    nodes = {group.name: nodes_of(group) for group in spec.client_groups}
    for index in record.state_claims:
        group = next((entry.group for entry in record.layout if 0 <= index - entry.first < entry.count), "")
        for node in range(nodes.get(group, 1)):
            yield f"{_state_prefix(record.volume)}{index}{node_suffix(node)}"


def _state_indices(volume: KeptVolume, claims: Iterable[Document]) -> tuple[int, ...]:
    endings = (name_of(claim).removeprefix(_state_prefix(volume)) for claim in claims)
    return tuple(sorted(int(ending) for ending in endings if ending.isdecimal()))


def _is_restored(claim: Document) -> bool:
    try:
        record = record_of(claim)
    except ValueError:
        return False
    if record and record.claim_uid:
        return record.claim_uid != uid_of(claim)  # a restore keeps the annotations, but assigns a new unique id
    return bool(label(claim, RESTORED_LABEL))
