"""The reference of a study: its parameters, and the functions that a formula may call."""

from typing import Final

from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._tables.formula.functions import _OUTER_SIGNATURES, COMPARISONS, DAYS, MAX_KNOTS, SIGNATURES
from generator.keys import Keys
from generator.markdown import code, codes, page, table

TERMS: Final = {
    "`a + b`": "main effects",
    "`a:b`": "an interaction alone",
    "`a * b`": "an interaction with its main effects",
    "`(a + b + c)^2`": "main effects, and all interactions of two variables",
    "`a / b`": "`b` nested in `a`",
    "`.`, `. - a`": "all other columns with numbers or categories; the same without `a`",
    "`0 + a`, `a - 1`": "a model without an intercept",
    "`` `Body weight` ``": "a column whose name has spaces or symbols",
    "`.site`, `(1 | .site)`": "a fixed or a random effect of the site",
    "`strata(.site)`": "an intercept or a baseline hazard for each site, which stays there",
    "`strata(a)`": "the strata of a Cox model",
}
FUNCTIONS: Final = {
    "abs": "The absolute value.",
    "as.Date": 'A date, such as `as.Date("2024-01-31")`.',
    "as.factor": "The same as `factor(x)`.",
    "as.numeric": "The value as a number.",
    "cluster": "Standard errors that allow for several rows of one patient.",
    "cut": "Intervals, as in `cut(age, c(18, 50, Inf), right = FALSE)`.",
    "difftime": f"The time between two dates, in one of the units {codes(DAYS)}. A plain difference is in days.",
    "exp": "The exponential function.",
    "factor": "A category from numeric codes. Levels with the same label are merged.",
    "I": "Arithmetic or a condition, as in `I(age / 10)` or `I(stage %in% c(3, 4))`.",
    "ifelse": "A choice between numbers, words, conditions or dates.",
    "is.na": "Whether the value is missing.",
    "log": "The logarithm, by default the natural one.",
    "log10": "The logarithm to base 10.",
    "log1p": "The natural logarithm of 1 + x.",
    "log2": "The logarithm to base 2.",
    "ns": (
        f"A natural cubic spline with up to {MAX_KNOTS} inner knots, as in "
        "`ns(age, knots = c(50, 65), Boundary.knots = c(30, 85))`."
    ),
    "offset": "A term whose coefficient is fixed at 1, as in `offset(log(years))`.",
    "ordered": "A category with ordered levels, for the outcome of an ordinal model.",
    "pmax": "The largest of two or more numbers or dates.",
    "pmin": "The smallest of two or more numbers or dates.",
    "relevel": 'A reference other than the first level, as in `relevel(arm, ref = "placebo")`.',
    "sqrt": "The square root.",
    "Surv": "The outcome of a survival model: `Surv(time, event)` or `Surv(start, stop, event)`.",
}
"""The meaning of each function. The page cannot be generated if the parser knows a further one."""


def study() -> str:
    """Return the page."""
    keys = Keys()
    signatures = SIGNATURES | _OUTER_SIGNATURES
    names = sorted(signatures.keys() - {"("}, key=str.lower)
    functions = [(code(name), _arguments(signatures[name]), FUNCTIONS[name]) for name in names]
    return page(
        "Study parameters",
        "A study has `spec.strategy.name: Study`, and these keys in `spec.strategy.parameters`. The guides begin at "
        "[Studies](../studies/index.md).",
        "## Parameters",
        keys.table(keys.schema(StudyParameters)),
        *keys.nested(),
        "## Formula terms",
        table(("write", "to get"), TERMS.items()),
        "## Formula functions",
        "A [formula](../studies/formulas.md) may call only these functions. Each works row by row, so you state knots "
        "and breaks yourself. Arguments have R's names, and those in brackets are optional.",
        table(("function", "arguments", "meaning"), functions),
        f"Conditions may use {codes(COMPARISONS)}, `%in%`, `&`, `|` and `!`.",
    )


def _arguments(signature: str) -> str:
    supported = [name for name in signature.split() if not name.endswith("!")]
    return codes(f"[{name.removesuffix('?')}]" if name.endswith("?") else name for name in supported)
