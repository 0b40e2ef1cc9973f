"""Add the result of a formula to a report."""

from fedjob._results.report.document import Report
from fedjob._results.report.paper.estimates import coefficient
from fedjob._results.report.paper.names import Names
from fedjob._results.report.study import Study
from fedjob_protocol._models import model_traits
from fedjob_protocol._study.result import StudyResult


def with_result(report: Report, study: Study, result: StudyResult) -> Report:
    """Return the report with the estimates in place of the stored result."""
    names, fitted = Names(study), result.regression.coefficients if result.regression else ()
    parts = {
        "results": None,
        "ratio": model_traits(result.model).ratio,
        "coefficients": tuple(coefficient(each.parts, each.adjusted, names) for each in fitted),
        "warnings": (*map(names.text, result.warnings), *report.warnings),
        "notes": (*map(names.text, result.notes), *report.notes),
    }
    return report.model_copy(update=parts)
