"""Summarise the protection that a job gives its data: TLS, secure aggregation and differential privacy.

The settings come from the spec, and the spent budget from the status. Commands print the summary as a line, reports and
model cards have it as JSON, and `Run.privacy` returns it. Users' pickles name `Privacy` in this module.
"""

import math
from dataclasses import asdict, dataclass, replace
from typing import Any, Final

from pydantic.alias_generators import to_camel
from typing_extensions import override

from fedjob_operator._api.resolve import client_privacy, nodes_of
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol._privacy import settings

CERTIFICATE_ANNOTATION: Final = "fedjob.dev/served-with-tls"
"""Marks a job on one machine whose address had a certificate at every start."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Privacy:
    """The privacy settings of a job, from `Run.privacy`. The attributes of a feature that is off are `None`."""

    tls: bool = False
    """True if the job's pods use TLS. False on one machine, whose programs talk over loopback."""
    min_parties: int | None = None
    """With secure aggregation: the minimum number of parties (pods, processes or external clients) in a sum."""
    unit: str | None = None
    """With differential privacy: `Record` or `Client`."""
    epsilon: float | None = None
    """The largest privacy loss of any client in the committed rounds. Evaluation and `initFrom` are not covered."""
    max_epsilon: float | None = None
    """The privacy budget: the largest epsilon that the job may reach."""
    delta: float | None = None
    """Probability with which epsilon may be exceeded."""
    noise_multiplier: float | None = None
    """Standard deviation of the noise, as a multiple of `clip_norm`."""
    clip_norm: float | None = None
    """Largest norm of an example's gradient, or of a client's update."""
    is_exhausted: bool = False
    """True if one more round could exceed the budget."""

    @override
    def __str__(self) -> str:
        clauses = [spending_text(self), features_text(self)]
        return "; ".join(filter(None, clauses)) or "none"


def privacy_of(job: FederatedJob) -> Privacy:
    """Return the protection of a job, with the budget that it has spent so far."""
    requested = job.spec.privacy or settings.Privacy()
    secure_sums = requested.secure_aggregation
    privacy = Privacy(
        tls=_has_tls(job, requested),
        min_parties=secure_sums.min_parties if secure_sums else None,
    )
    noise = requested.differential
    if noise is None:
        return privacy
    spent = job.status.privacy
    return replace(
        privacy,
        unit=noise.unit.value,
        epsilon=_spent_epsilon(job),
        max_epsilon=noise.max_epsilon,
        delta=noise.delta,
        noise_multiplier=noise.noise_multiplier,
        clip_norm=noise.clip_norm,
        is_exhausted=bool(spent and spent.is_exhausted),
    )


def _spent_epsilon(job: FederatedJob) -> float | None:
    if job.status.privacy:
        return job.status.privacy.epsilon
    # A status without the figure, as under an older CRD, must not read as nothing spent.
    return None if job.status.rounds.committed > 0 else 0.0


def privacy_document(job: FederatedJob) -> dict[str, Any] | None:
    """Return the protection for JSON; ``None`` for a job without any."""
    privacy = privacy_of(job)
    if privacy == Privacy():
        return None
    return {to_camel(name): value for name, value in asdict(privacy).items()}


def epsilon_text(epsilon: float | None) -> str:
    """Format an epsilon. It is a bound, so it is rounded up."""
    if epsilon is None:
        return "unknown"
    thousandths = math.ceil(round(epsilon * 1000, 9))  # `round` keeps a floating-point error from adding one
    return f"{thousandths / 1000:.3f}"


def spending_text(privacy: Privacy) -> str:
    """Return epsilon with budget, delta and unit; empty without differential privacy."""
    if privacy.unit is None:
        return ""
    end = ", too little left for a round" if privacy.is_exhausted else ""
    spent = f"epsilon {epsilon_text(privacy.epsilon)} of {privacy.max_epsilon:g}"
    return f"{spent} at delta {privacy.delta:g} for each {privacy.unit.lower()}{end}"


def features_text(privacy: Privacy) -> str:
    """Name secure sums and TLS; empty without both."""
    features = []
    if privacy.min_parties:
        features.append(f"secure aggregation with at least {privacy.min_parties} parties")
    if privacy.tls:
        features.append("TLS between pods")
    return "; ".join(features)


def privacy_line(job: FederatedJob) -> str:
    """Return the protection of a job in one line; empty if it has none."""
    privacy = privacy_of(job)
    clauses = [spending_text(privacy), features_text(privacy)]
    if client_privacy(job.spec) and not privacy.tls:
        has_certificate = CERTIFICATE_ANNOTATION in job.metadata.annotations
        clauses.append("TLS to members" if has_certificate else "loopback in place of TLS")
    if privacy.tls and any(nodes_of(group) > 1 for group in job.spec.client_groups):
        clauses.append("no TLS between the ranks of a client")
    return "; ".join(filter(None, clauses))


def _has_tls(job: FederatedJob, requested: settings.Privacy) -> bool:
    """Return whether all rounds ran in pods with TLS. On a cluster, a job gets its images when it is accepted."""
    if job.status.images is None:
        return requested.hides_clients and not job.status.layout
    # Up to release 0.5, which wrote no `acceptedBy`, a job had to ask for it.
    return job.status.accepted_by is not None or requested.hides_clients or bool(requested.tls)
