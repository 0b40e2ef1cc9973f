"""The key id of a job, which also names the algorithm of its certificates.

The id is the fingerprint of the operator's key. It ends in ``-p256`` if the certificates use P-256 instead of Ed25519.
A job keeps that algorithm for life: its Secrets are immutable, and external clients hold its certificate authority.

The id is in the names of the Secrets and the labels of the pods. After a rollback, release 0.2.0, which only knows
Ed25519, therefore sees a foreign key, and replaces both.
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
    # A job with an id keeps its algorithm; a new one gets P-256 if it needs certificates.
    has_p256 = job.status.key_id.endswith(_P256) if job.status.key_id else has_tls(job.spec)
    return fingerprint + _P256 if fingerprint and has_p256 else fingerprint
