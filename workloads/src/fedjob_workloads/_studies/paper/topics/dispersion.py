"""Report theta, the overdispersion of a negative binomial model."""

from typing import Final

from fedjob_protocol.wire import Answer
from fedjob_workloads._studies.paper.document import Paper, Place
from fedjob_workloads._studies.paper.exhibits import Remark
from fedjob_workloads._studies.paper.topic import Passage, RecordList, Topic
from fedjob_workloads._studies.paper.wording import Wording


class Dispersion(Answer):
    """The parameter by which a count with the mean m has the variance m + m² / theta."""

    parameter: str
    """`theta`, as in R. Stata's alpha is its inverse."""
    estimate: float | None = None
    """Its estimate; absent if the counts have no overdispersion."""
    standard_error: float | None = None
    """Its model-based standard error, also if the coefficients have robust ones."""


DISPERSION: Final = RecordList(
    "dispersion", Dispersion, "With the model `negbin`: a record for theta.", keys=("parameter",)
)
_METHODS: Final = (
    "In negative binomial regression, a count with the mean m had the variance m + m²/θ; θ was estimated by maximum "
    "likelihood, and held fixed for the standard errors of the coefficients."
)


def _write(words: Wording, _report: Paper) -> Passage | None:
    theta = words.result.regression.theta if words.result.regression else None
    if theta is None:
        return None
    if theta.estimate is None:
        text = f"The dispersion parameter theta is infinite, since {theta.reason}."
    else:
        text = f"The dispersion parameter theta is {theta.estimate:.4g} (standard error {theta.standard_error:.3g})."
    record = Dispersion(parameter="theta", estimate=theta.estimate, standard_error=theta.standard_error)
    return Passage(records={DISPERSION: [record]}, exhibits=[Remark(text=text)], methods=[_METHODS])


TOPIC: Final = Topic(place=Place.TERMS, lists=(DISPERSION,), write=_write)
