"""The key id of a job, which also names the algorithm of its certificates.

A job keeps that algorithm for life: its Secrets are immutable, and members hold its authority. The id is in the names
of the Secrets and the labels of the pods. So release 0.2.0, which only knows Ed25519, replaces both after a rollback.
"""

from typing import Final

from fedjob_operator._api.resolve import has_tls
from fedjob_operator._api.v1alpha1 import FederatedJob

_P256: Final = "-p256"


def has_ed25519(job: FederatedJob) -> bool:
    """Return whether the job's certificates, if it has any, are those of release 0.2.0."""
    return job.status.key_id is not None and not job.status.key_id.endswith(_P256)


def job_key_id(job: FederatedJob, fingerprint: str | None) -> str | None:
    """Return the job's ``status.keyId`` under an operator whose key has this fingerprint."""
    has_p256 = job.status.key_id.endswith(_P256) if job.status.key_id else has_tls(job.spec)
    return fingerprint + _P256 if fingerprint and has_p256 else fingerprint
