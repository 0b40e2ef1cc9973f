"""The annotations that connect a job and its claims. Unlike unique ids and the status, they survive a backup.

The PersistentVolumeClaim of an aggregator holds the job's rounds, and may outlive it. Its record has what another job
needs to continue them, and its holder is the one job that may use it. The operator writes both, and the command line
reads them.
"""

import json
import re
from typing import Any, Final

from pydantic import Field

from fedjob_operator._api.migration import as_begun, migrate
from fedjob_operator._api.resolve import sites_of
from fedjob_operator._api.spec import FederatedJobSpec
from fedjob_operator._api.status_models import KeptVolume
from fedjob_operator._api.status_pods import CodeStatus, LayoutEntry
from fedjob_operator._api.status_sites import ColumnsStatus
from fedjob_operator._api.types import Document, Index, Label, as_object
from fedjob_operator._api.v1alpha1 import GROUP, JOB_LABEL, JOB_UID_LABEL
from fedjob_protocol._privacy.secure_api import digest_of
from fedjob_protocol.wire import Answer, is_absent

CLAIM_ANNOTATION: Final = f"{GROUP}/volume"
"""On a job with rounds: ``JOB/CLAIM``. A copy under another name ignores it. Users may set it to `START_ANEW`."""
START_ANEW: Final = "new"
RECORD_ANNOTATION: Final = f"{GROUP}/record"
"""On a claim with rounds: its `VolumeRecord`."""
HOLDER_ANNOTATION: Final = f"{GROUP}/holder"
"""On a claim: ``NAME/UID`` of the one job that may use it."""
VOUCHED_ANNOTATION: Final = f"{GROUP}/same-spec"
"""On a claim without a recorded spec: the name of a job whose spec, as the user asserts, fits the claim's rounds."""
MAX_RECORD_BYTES: Final = 200_000
"""Kubernetes limits all annotations of an object together to 256 KiB."""


def _default_sites(fields: dict[str, Any]) -> tuple[str, ...] | None:
    """Return the federation's sites in the ``spec`` among a record's other fields; ``None`` if it has none."""
    if spec := fields.get("spec"):
        return sites_of(spec) or None
    return None


class VolumeRecord(Answer):
    """All that a job needs to continue a volume, besides its content."""

    volume: KeptVolume
    """The names of the aggregators' claims, and the first job that used them."""
    namespace: str
    claim_uid: str = ""
    """Unique id of the claim when this was written. If the claim has another one, it was restored from a backup."""
    spec: FederatedJobSpec | None = None
    accepted_by: str | None = None
    """The release whose defaults `spec` has; ``None`` for releases up to 0.5."""
    layout: tuple[LayoutEntry, ...] = ()
    """The range of client indices of each client group, which a continuing job has to keep."""
    columns: ColumnsStatus | None = None
    """The model's columns and their order, for the data set ``csv``."""
    code: CodeStatus | None = Field(default=None, exclude_if=is_absent)
    """The job's bundle and lock, which a continuing job has to keep."""
    late_indices: tuple[Index, ...] = ()
    """The clients that ``lateJoiners: Refuse`` has excluded, since they were not ready at the start."""
    state_claims: tuple[Index, ...] = ()
    """The client pods that have a claim for their state, without which no job continues."""
    privacy_digest: str | None = None
    """Digest of ``spec.privacy``. It is set only if the spec is too large to be recorded."""
    sites: tuple[Label, ...] | None = Field(default_factory=_default_sites, exclude_if=is_absent)
    """The job's sites in its federation. They are recorded since sites may join or leave that afterwards."""

    def continuing(self, spec: FederatedJobSpec) -> FederatedJobSpec:
        """Return the spec with which a new job goes on: it has the defaults with which the rounds began."""
        return as_begun(spec, self.spec) if self.spec and self.accepted_by is None else spec

    def text(self) -> str:
        """Return the annotation; without the spec, if that makes it too large."""
        whole = self.model_dump_json(by_alias=True, exclude_none=True)
        if len(whole.encode()) <= MAX_RECORD_BYTES or self.spec is None:
            return whole
        short = self.model_copy(update={"spec": None, "privacy_digest": digest_of_privacy(self.spec)})
        return short.model_dump_json(by_alias=True, exclude_none=True)


def digest_of_privacy(spec: FederatedJobSpec) -> str | None:
    """Return the digest of ``spec.privacy``, if the spec has that field."""
    return digest_of("privacy", spec.privacy) if spec.privacy else None


def annotation(document: Document, name: str) -> str:
    """Return an annotation of an object, or the empty text."""
    return str(as_object(document["metadata"].get("annotations")).get(name, ""))


def record_of(claim: Document) -> VolumeRecord | None:
    """Return the record of an aggregator's claim; ``None`` for other claims.

    A claim of release 0.1.0 has only its name and labels.

    Raises:
        ValueError: The record cannot be read.
    """
    if text := annotation(claim, RECORD_ANNOTATION):
        record = VolumeRecord.model_validate(json.loads(text))
        if record.spec and not record.accepted_by:
            return record.model_copy(update={"spec": migrate(record.spec)})
        return record

    metadata = claim["metadata"]
    labels = as_object(metadata.get("labels"))
    # A job has at most 7 aggregators (spec.aggregator.replicas), with the indices 0 to 6.
    has_aggregator_name = re.search(r"-aggregator-[0-6]$", metadata["name"])
    may_have_rounds = has_aggregator_name or annotation(claim, VOUCHED_ANNOTATION)
    names_job = JOB_LABEL in labels and JOB_UID_LABEL in labels
    if not may_have_rounds or not names_job:
        return None
    volume = KeptVolume(claims=(metadata["name"],), job=labels[JOB_LABEL], job_uid=labels[JOB_UID_LABEL])
    return VolumeRecord(volume=volume, namespace=metadata["namespace"])


def holder_of(claim: Document) -> tuple[str, str]:
    """Return name and unique id of the job that used a claim last."""
    name, _, uid = annotation(claim, HOLDER_ANNOTATION).partition("/")
    labels = as_object(claim["metadata"].get("labels"))
    return (name, uid) if uid else (labels.get(JOB_LABEL, ""), labels.get(JOB_UID_LABEL, ""))


def recorded_spec(spec: FederatedJobSpec) -> FederatedJobSpec:
    """Return a spec without ``results`` and the templates of clients, which may be large or hold secrets."""
    groups = tuple(group.model_copy(update={"template": None}) for group in spec.client_groups)
    evaluation = spec.evaluation.model_copy(update={"template": None})
    return spec.model_copy(update={"client_groups": groups, "evaluation": evaluation, "results": None})
