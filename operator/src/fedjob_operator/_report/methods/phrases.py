"""The title of a report, and the names of model and software that its sentences share."""

from fedjob_operator._report.job_results import JobResults


def title(results: JobResults) -> str:
    """Return a title such as "Logistic regression"."""
    if results.is_analysis:  # no model was trained or fitted
        return f"Analysis with {results.job.spec.strategy.name}"
    return model_title(results)


def model_title(results: JobResults) -> str:
    """Return the kind of model in words, or else its name in the manifest."""
    return results.model.title or f"Model {results.job.spec.model.name}"


def software(results: JobResults) -> str:
    """Return "fedjob" with the version that committed the final round, if that is recorded."""
    version = results.final.fingerprint.get("aggregator", "")
    return f"fedjob {version}".rstrip()


def counted(count: int, noun: str) -> str:
    """Return a phrase such as "1 site" or "3 sites"."""
    return f"{count} {noun}" if count == 1 else f"{count} {noun}s"
