"""Report a study's propensity weights: the Methods, the effective size of each arm, and the model of the treatment.

``words`` has the study's settings and true result, and ``report`` has what readers see.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from fedjob_operator._report.document import Coefficient
from fedjob_operator._report.numerals import count_text, effect_text, p_text
from fedjob_protocol.wire import Answer
from fedjob_workloads._studies.paper.document import Paper, Place
from fedjob_workloads._studies.paper.estimates import coefficient
from fedjob_workloads._studies.paper.exhibits import TextTable, table_row
from fedjob_workloads._studies.paper.topic import Passage, RecordList, Subject, Topic
from fedjob_workloads._studies.paper.weighted_arms import arm_levels, arm_titles, column_title, hides_sizes
from fedjob_workloads._studies.paper.wording import Wording
from fedjob_workloads._studies.schemas.propensity import Propensity

_ESTIMANDS: Final = {
    "ATE": ("all patients", "1/e", "1/(1 \N{MINUS SIGN} e)"),
    "ATT": ("the treated", "1", "e/(1 \N{MINUS SIGN} e)"),
    "ATO": ("the overlap population", "1 \N{MINUS SIGN} e", "e"),
}
"""The patients, and the weights of a treated and of an untreated one."""


class EffectiveSize(Answer):
    """An arm of a weighted study. Its figures are absent if they would reveal a small count."""

    group: str
    """The value of the treatment."""
    treated: bool
    """True for the value that counts as treated."""
    rows: int | None = None
    """The number of analysed rows."""
    total_weight: float | None = None
    """The sum of the weights."""
    effective_size: float | None = None
    """The squared sum of the weights, divided by the sum of their squares."""


SIZES: Final = RecordList(
    "effective_sizes", EffectiveSize, "With `propensity`: a record for the weights of each arm.", keys=("group",)
)
MODEL: Final = RecordList(
    "propensity", Coefficient, "With `propensity`: the coefficients of the treatment's model.", keys=("term",)
)


def _write(words: Wording, report: Paper) -> Passage | None:
    stored = words.result.propensity
    if stored is None:
        return None
    sizes = list(_sizes(words, stored, report))
    coefficients = [coefficient(each.parts, each.effect, words.names) for each in stored.coefficients]
    return Passage(
        records={SIZES: sizes, MODEL: coefficients},
        exhibits=[_model_table(words, stored, coefficients), _size_table(words, stored, sizes)],
        methods=list(_methods(words, stored)),
        rewording=_rewording(words, report),
    )


def _sizes(words: Wording, stored: Propensity, report: Paper) -> Iterator[EffectiveSize]:
    shown = set() if hides_sizes(stored, report) else {"rows", "total_weight", "effective_size"}
    for arm, group, treated in zip(stored.arms, arm_levels(words, stored), (False, True), strict=True):
        figures = arm.model_dump(by_alias=False, include=shown)
        yield EffectiveSize(group=group, treated=treated, **figures)


def _size_table(words: Wording, stored: Propensity, sizes: Sequence[EffectiveSize]) -> TextTable:
    patients, _, _ = _ESTIMANDS[words.settings.estimand]
    rows = []
    for title, size in zip(arm_titles(words, stored), sizes, strict=True):
        figures = (size.rows, size.total_weight, size.effective_size)
        counts = (count_text(None if figure is None else round(figure)) for figure in figures)
        rows.append(table_row(f"{title} ({'treated' if size.treated else 'untreated'})", *counts))
    return TextTable(
        caption=f"Propensity weights for the effect in {patients} ({words.settings.estimand})",
        columns=("Arm", "Observations", "Sum of weights", "Effective size"),
        rows=tuple(rows),
        legend="The effective size is the number of unweighted observations that would give a mean as precisely.",
        is_printed=True,
    )


def _model_table(words: Wording, stored: Propensity, coefficients: Sequence[Coefficient]) -> TextTable:
    untreated, treated = arm_titles(words, stored)
    rows = []
    for each, shown in zip(stored.coefficients, coefficients, strict=True):
        if each.parts:  # the intercept is no odds ratio
            title = column_title(words, each.parts, has_reference=True)
            rows.append(table_row(title, effect_text(shown, "odds ratio"), p_text(shown.p)))
    return TextTable(
        caption=f"Model of the propensity score: odds of {treated}, as opposed to {untreated}",
        columns=("Term", "Odds ratio (95 % CI)", "p"),
        rows=tuple(rows),
        legend="The odds ratio of a number is per unit.",
    )


def _methods(words: Wording, stored: Propensity) -> Iterator[str]:
    settings = words.settings
    assert settings.propensity is not None
    untreated, treated = arm_titles(words, stored)
    patients, if_treated, if_untreated = _ESTIMANDS[settings.estimand]
    yield (
        f"The propensity score e, the probability of treatment ({treated}, as opposed to {untreated}), was estimated "
        f"in the analysed observations by the logistic regression {settings.propensity.text}."
    )
    yield (
        f"For the average effect in {patients} ({settings.estimand}), treated observations had the weight {if_treated} "
        f"and the others {if_untreated}; weights were neither stabilised nor truncated."
    )
    yield "Counts, descriptive tables and crude estimates are unweighted."
    if words.is_survival:
        yield "The follow-up and the numbers at risk are described without weights."


def _rewording(words: Wording, report: Paper) -> dict[Subject, str]:
    robust = f"robust to clustering by {words.cluster}" if words.cluster else "robust"
    if not words.is_survival:
        return {
            "fit": f"{words.model} was fitted with propensity weights.",
            "errors": (
                f"Standard errors were {robust}, and allowed for the estimation of the weights "
                "(sandwich estimator of the stacked estimating equations, HC0)."
            ),
        }
    curves = (
        f"Survival was estimated by the weighted Kaplan\N{EN DASH}Meier method; its standard errors were {robust} "
        "(infinitesimal jackknife), and took the weights as known."
    )
    return {
        "fit": f"{words.model} was fitted with propensity weights, and with Efron's method for ties.",
        "errors": f"Standard errors were {robust} (sandwich estimator), but did not allow for the estimated weights.",
        "curves": curves if report.survival else "",
    }


TOPIC: Final = Topic(place=Place.DESIGN, lists=(SIZES, MODEL), write=_write)
