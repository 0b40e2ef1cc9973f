"""The title of a report, and the names of model, outcome and software that its sentences share."""

from fedjob_operator._report.job_results import JobResults
from fedjob_workloads._tables.paper.columns import spelling


def title(results: JobResults) -> str:
    """Return a title such as "Logistic regression of died = 1 (yes)"."""
    if results.is_analysis:  # no model was trained or fitted
        return f"Analysis with {results.job.spec.strategy.name}"
    has_tables = bool(results.survey.sites) and not results.has_examples
    if has_tables:
        return f"{model_title(results)} of {outcome_text(results)}"
    return model_title(results)


def model_title(results: JobResults) -> str:
    """Return the kind of model in words, or else its name in the manifest."""
    return results.model.title or f"Model {results.job.spec.model.name}"


def outcome_text(results: JobResults) -> str:
    """Name the label of a job on tables with the values that count as yes, as in "stage = III or IV".

    Without those values, a reader could not tell which way an odds ratio points.
    """
    sites = results.survey.sites
    label = sites[0].summary.label.name
    if label.isdigit():  # a position, in place of a name
        label = f"column {label}"
    if results.preparation is None:
        return label
    positive = results.preparation.design.positive or ()
    if not positive and len(results.classes) == 2:  # by default, the second class counts as yes
        positive = results.classes[1:]
    column = {site.name: site.summary.label for site in sites}
    values = " or ".join(spelling(column, key) for key in positive)
    return f"{label} = {values}" if values else label


def software(results: JobResults) -> str:
    """Return "fedjob" with the version that committed the final round, if that is recorded."""
    version = results.final.fingerprint.get("aggregator", "")
    return f"fedjob {version}".rstrip()


def counted(count: int, noun: str) -> str:
    """Return a phrase such as "1 site" or "3 sites"."""
    return f"{count} {noun}" if count == 1 else f"{count} {noun}s"
