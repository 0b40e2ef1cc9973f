"""The sentences of a report on secure aggregation and differential privacy: what they protect, and what they cost."""

from collections.abc import Iterator

from fedjob_operator._report.job_results import JobResults
from fedjob_operator._report.privacy import Privacy, epsilon_text, privacy_of
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._tables.summary import Basis


def omissions(results: JobResults) -> Iterator[str]:
    """Say which of the usual tables the report lacks because of the job's privacy settings."""
    has_no_statistics = results.survey.basis is Basis.MANIFEST
    has_secure_aggregation = bool(privacy_of(results.job).min_parties)
    if has_no_statistics:
        yield (
            "There is no table of characteristics: exact counts and means would defeat differential privacy, so no "
            "site has told any."
        )
    elif has_secure_aggregation:
        yield "This report shows totals only: with secure aggregation, no site has told its own statistics or metrics."


def protection(results: JobResults) -> Iterator[str]:
    """Describe the job's privacy measures for the section "Methods"."""
    privacy = privacy_of(results.job)
    has_secure_aggregation = bool(privacy.min_parties)
    if has_secure_aggregation:
        sizes = "" if results.hides_rows else ", and the number of examples of each site"
        yield (
            f"The sites masked their contributions (secure aggregation, at least {privacy.min_parties} parties), so "
            f"the server learned only totals{sizes}."
        )
    if results.clearance and not results.clearance.is_exception:
        where = "to all sites together" if results.clearance.is_pooled else "at each site"
        yield f"The minimum of {results.clearance.min_cell} patients in a group applied {where}."
    if privacy.unit is None:  # no differential privacy, whose unit is a record or a client
        return
    yield (
        f"Training was differentially private for each {privacy.unit.lower()}, with epsilon "
        f"{epsilon_text(privacy.epsilon)} (budget {privacy.max_epsilon:g}) at delta {privacy.delta:g} by Rényi "
        f"accounting: {_mechanism(privacy)}."
    )
    if results.job.status.reason == Reason.PRIVACY_BUDGET_SPENT:
        yield "It ended before another round could exceed the budget."
    uncovered = ["the numbers of examples"]
    if any(record.metrics for record in results.records):
        uncovered.append("the data behind the metrics")
    if results.job.spec.model.init_from is not None:
        uncovered.append("the earlier model")
    yield f"This guarantee does not cover {', or '.join(uncovered)}."


def _mechanism(privacy: Privacy) -> str:
    norm = f"{privacy.clip_norm:g}"
    noise = f"Gaussian noise of {privacy.noise_multiplier:g} times that"
    if privacy.unit == "Record":
        return f"each site clipped each row's gradient to a norm of {norm}, and added {noise} in each step"
    return f"each client's update was clipped to a norm of {norm}, and the server added {noise} to their sum"
