"""The protection that a job gives its data, in figures and words."""

import math
from dataclasses import asdict, dataclass, replace
from typing import Any, Final

from pydantic.alias_generators import to_camel
from typing_extensions import override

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
        return "; ".join(filter(None, (spending_text(self), features_text(self)))) or "none"


def privacy_of(job: FederatedJob) -> Privacy:
    """Return the protection of a job, with the budget that it has spent so far."""
    given, spent = job.spec.privacy or settings.Privacy(), job.status.privacy
    sums = given.secure_aggregation
    found = Privacy(tls=given.has_tls and not _is_local(job), min_parties=sums.min_parties if sums else None)
    if (noise := given.differential) is None:
        return found
    # A status without the figure, as under an older CRD, must not read as nothing spent.
    epsilon = spent.epsilon if spent else None if job.status.rounds.committed > 0 else 0.0
    return replace(
        found,
        unit=noise.unit.value,
        epsilon=epsilon,
        max_epsilon=noise.max_epsilon,
        delta=noise.delta,
        noise_multiplier=noise.noise_multiplier,
        clip_norm=noise.clip_norm,
        is_exhausted=bool(spent and spent.is_exhausted),
    )


def privacy_document(job: FederatedJob) -> dict[str, Any] | None:
    """Return the protection for JSON; ``None`` for a job without any."""
    found = privacy_of(job)
    return {to_camel(name): value for name, value in asdict(found).items()} if found != Privacy() else None


def epsilon_text(epsilon: float | None) -> str:
    """Format an epsilon. It is a bound, so it is rounded up."""
    return "unknown" if epsilon is None else f"{math.ceil(round(epsilon * 1000, 9)) / 1000:.3f}"


def spending_text(found: Privacy) -> str:
    """Return epsilon with budget, delta and unit; empty without differential privacy."""
    if found.unit is None:
        return ""
    end = ", too little left for a round" if found.is_exhausted else ""
    spent = f"epsilon {epsilon_text(found.epsilon)} of {found.max_epsilon:g}"
    return f"{spent} at delta {found.delta:g} for each {found.unit.lower()}{end}"


def features_text(found: Privacy) -> str:
    """Name secure sums and TLS; empty without both."""
    sums = f"secure aggregation with at least {found.min_parties} parties" if found.min_parties else ""
    return "; ".join(filter(None, (sums, "TLS between pods" if found.tls else "")))


def privacy_line(job: FederatedJob) -> str:
    """Return the protection of a job in one line; empty if it has none."""
    found, wants_tls = privacy_of(job), job.spec.privacy is not None and job.spec.privacy.has_tls
    loopback = "loopback in place of TLS" if wants_tls and not found.tls else ""
    if loopback and CERTIFICATE_ANNOTATION in job.metadata.annotations:
        loopback = "TLS to members"
    return "; ".join(filter(None, (spending_text(found), features_text(found), loopback)))


def _is_local(job: FederatedJob) -> bool:
    return bool(job.status.layout) and job.status.images is None
