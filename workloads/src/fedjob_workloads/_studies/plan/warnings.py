"""List the failures and warnings of all models of a study, for the job's status and for `fedjob survey`."""

from fedjob_workloads._studies.schemas.plan import in_model
from fedjob_workloads._studies.schemas.result import StudyResult


def all_warnings(result: StudyResult) -> list[str]:
    """Return the failures first, and each warning that a further model does not share with the main one."""
    models = result.models or ()
    lines = [f"the main model has no result: {result.failure}"] if result.failure else []
    lines += [f"model {model.name!r} has no result: {model.reason}" for model in models if model.reason]
    lines += result.warnings
    for model in models:
        if model.result:
            lines += [in_model(model.name, line) for line in model.result.warnings if line not in result.warnings]
    return lines
