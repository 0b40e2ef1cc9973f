"""The refusals of the pooled rules. The researcher reads them, so they quote only the analysis and the limits.

A group of nobody gets the same words as a group of a few. Otherwise a refusal would confirm that a patient exists.
"""

from typing import Final

from fedjob_workloads._tables.pooled.submission import Figure

MAX_ADVICE: Final = 480
"""With this, the longest refusal still fits into a job's message."""
FEWER_GROUPS: Final = "merge levels, use fewer terms"
_EXCEPTION: Final = 'or ask the stewards for an exception, with exception="your reason"'

PAUSED: Final = (
    "project: it is paused, since a site has removed patients or changed its limits, and new results could now be "
    "compared with earlier ones to show a small group; to accept that risk, all stewards have to approve it again"
)
NOT_COMPUTED: Final = (
    "project: the analysis cannot be computed at some site; check that it compares words with words and numbers with "
    "numbers, and that no term gives huge values"
)
LOCAL_RULES: Final = (
    "project: a site's rules or rows do not allow the analysis, and its log says why; avoid terms that give dates "
    "or are infinite, such as log(0), and use a model and outcome that sites allow"
)
SEPARABLE: Final = "; a model without strata by site needs fewer patients"
NO_COVER: Final = "; some site has summed these rows in another job or project, so its patients do not count here"
MIXED_EPOCHS: Final = (
    "earlier analyses have used it with the few patients of a refresh, and other terms without them; keep to the terms "
    "of one kind, refresh again when the sites have more patients"
)
WITH_REFRESH: Final = "; it was tried both with and without the patients of the refresh"


def in_model(model: str, refusal: str) -> str:
    """Name the further model of an analysis to which a refusal applies."""
    return f"model {model!r}: {refusal}" if model else refusal


def too_many_columns(limit: int) -> str:
    """Refuse an analysis that is too large to be checked."""
    problem = f"with the earlier analyses, there are more than {limit} groups and terms to check"
    return f"project: {problem}; merge levels, or use fewer terms and described columns"


def too_few_patients(least: int) -> str:
    """Refuse the number of analysed patients."""
    problem = f"the analysis needs {least} patients with complete rows, also without any one site"
    return f"statistics.minRows: {problem}; widen the subset, use fewer terms, {_EXCEPTION}"


def small_group(figure: Figure, min_cell: int) -> str:
    """Refuse columns that fail on all sites together."""
    problem = f"{figure.name} could set apart fewer than {min_cell} patients"
    circumstances = "alone or with the project's earlier analyses, once a site subtracts its own"
    return f"statistics.minCell: {problem}, {circumstances}; {figure.advice[:MAX_ADVICE]}, {_EXCEPTION}"


def small_at_site(figure: Figure, model: str, min_cell: int) -> str:
    """Refuse columns that fail at a site which has no others to count with."""
    problem = f"{figure.name} could set apart fewer than {min_cell} patients, alone or together with the other terms"
    return _at_site("allowSmallGroups", problem, "merge levels, use fewer terms, widen the subset", model)


def combined_at_site(figure: Figure, model: str, min_cell: int, others: str) -> str:
    """Refuse columns that fail there only together with others."""
    problem = f"together with {others}, {figure.name} could set apart fewer than {min_cell} patients"
    ways = "use their subsets and thresholds or distant ones, merge levels, use fewer terms"
    return _at_site("allowSimilarRows", problem, ways, model)


def too_large_at_site(limit: int) -> str:
    """Refuse a study that such a site cannot check."""
    problem = f"the study has more than {limit} groups and terms to check"
    return _at_site("allowSmallGroups", problem, "merge levels, use fewer terms and described columns", "")


def _at_site(consent: str, problem: str, ways: str, model: str) -> str:
    """Word a site's own refusal, which begins with its rule. A figure's advice could quote the site's levels."""
    where = f" (in model {model!r})" if model else ""
    exception = f"or write `statistics: {{{consent}: true}}` in the site's policy"
    return f"statistics.{consent}: {problem}; {ways}, {exception}{where}"


def dominated(name: str) -> str:
    """Object to a term whose estimate would show the values of its most extreme patients."""
    problem = f"{name} could rest on a single patient, or on a few, whose values are far from the others"
    ways = "use log() or cut() of a skewed column, move a knot or a threshold inwards, use wider groups"
    return f"{problem}; {ways}, correct a wrong value such as 999"


def too_much_leverage(name: str) -> str:
    """Refuse such a term in a project."""
    return f"statistics.minCell: {dominated(name)}, {_EXCEPTION}"


def too_few_sites(figure: Figure) -> str:
    """Refuse a term from whose totals one site could read another's sums."""
    problem = f"{figure.name} varies at fewer than three sites, and the analysis does not pass at each site alone"
    return f"statistics.minCell: {problem}; {figure.advice}, {_EXCEPTION}"


def not_measured(outcome: Figure) -> str:
    """Refuse an analysis that was checked as another kind of model than it is."""
    return f"project: {outcome.name} has only the values 0 and 1 in the analysed rows; {outcome.advice}"


def by_site(advice: str, figure: Figure | None = None) -> str:
    """Refuse an analysis that each site has to accept alone, with the figure that fails if that is known."""
    if figure:
        ways = ", ".join(filter(None, [figure.advice, advice.removesuffix(FEWER_GROUPS).rstrip(", ")]))
        advice = f"{figure.name} could set apart a few patients at some site; {ways}"
    else:
        advice += ", ask the stewards whether their logs name a rule"
    problem = "this analysis has to pass the rules of each site alone, also with the project's earlier analyses"
    return f"statistics.minCell: {problem}, and does not; {advice}, {_EXCEPTION}"
