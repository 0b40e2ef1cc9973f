"""What a report says about secure sums and differential privacy."""

from collections.abc import Iterator

from fedjob_operator._report.job_results import JobResults
from fedjob_operator._report.privacy import epsilon_text, privacy_of
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._tables.summary import Basis


def omissions(study: JobResults) -> Iterator[str]:
    """Yield what the report lacks, and why."""
    if study.survey.basis is Basis.MANIFEST:
        yield (
            "There is no table of characteristics: exact counts and means would defeat differential privacy, so no "
            "site has told any."
        )
    elif privacy_of(study.job).min_parties:
        yield "This report shows totals only: with secure aggregation, no site has told its own statistics or metrics."


def protection(study: JobResults) -> Iterator[str]:
    """Yield the sentences of the methods."""
    found, job = privacy_of(study.job), study.job
    if found.min_parties:
        yield (
            f"The sites masked their contributions (secure aggregation, at least {found.min_parties} parties), so the "
            "server learned only totals, and the number of examples of each site."
        )
    if found.unit is None:
        return
    norm, noise = f"{found.clip_norm:g}", f"Gaussian noise of {found.noise_multiplier:g} times that"
    how = f"each client's update was clipped to a norm of {norm}, and the server added {noise} to their sum"
    if found.unit == "Record":
        how = f"each site clipped each row's gradient to a norm of {norm}, and added {noise} in each step"
    yield (
        f"Training was differentially private for each {found.unit.lower()}, with epsilon "
        f"{epsilon_text(found.epsilon)} (budget {found.max_epsilon:g}) at delta {found.delta:g} by Rényi accounting: "
        f"{how}."
    )
    if job.status.reason == Reason.PRIVACY_BUDGET_SPENT:
        yield "It ended before another round could exceed the budget."
    uncovered = ["the numbers of examples"]
    uncovered += ["the data behind the metrics"] * any(record.metrics for record in study.records)
    uncovered += ["the earlier model"] * (job.spec.model.init_from is not None)
    yield f"This guarantee does not cover {', or '.join(uncovered)}."
