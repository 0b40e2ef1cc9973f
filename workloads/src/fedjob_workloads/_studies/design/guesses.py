"""Check the model and the event that a study has *guessed* from the values of its outcome.

Numbers other than 0 and 1 give a linear model, so ``visits ~ arm + offset(log(years))`` would subtract logarithms from
counts. In a plan, a further model with another outcome inherits neither ``model`` nor ``positive``, and guesses too.

The *codes* are the kinds of numbers that a model's outcome has.
"""

from collections.abc import Collection, Iterator

from fedjob_protocol._tables.keys import key_among, value_key
from fedjob_workloads._studies.design.outcome import Outcome, PlanOutcome, has_single_code
from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._tables.formula.tree import Node


def guess_problems(selection: Selection, outcome: Outcome, codes: Collection[str], plan: PlanOutcome) -> Iterator[str]:
    """Yield the reasons to refuse a guessed model or event."""
    name = outcome.variable.text
    if has_single_code(selection, plan.values, plan):
        problem = f"{name} is 1 in every analysed row, so either every row or no row has the event"
        yield f"{problem}; if 1 is the event, write {name} == 1 in Surv(), or name it in positive"
    if plan.earlier and not selection.parameters.positive and _has_other_events(outcome, plan.earlier.positive):
        problem = f"an earlier model has other events of {name}, since only the main model's positive is inherited"
        yield f"{problem}; state positive in this model too"
    is_guessed = selection.parameters.model is None and selection.formula.time is None
    if is_guessed and (cause := _doubt_of_model(selection, outcome, codes, plan)):
        problem = f"{name} would get a {outcome.model} model from its values, although {cause}"
        yield f"{problem}; name the model, such as {outcome.model}, or for counts poisson or negbin"


def _doubt_of_model(selection: Selection, outcome: Outcome, codes: Collection[str], plan: PlanOutcome) -> str | None:
    offsets = selection.formula.offsets
    if plan.earlier and plan.earlier.model not in (None, outcome.model):
        return f"an earlier model of it is {plan.earlier.model}"
    if any(map(_has_logarithm, offsets)) and not _has_logarithm(outcome.variable):
        return "a logarithm as the offset suggests a rate"
    may_be_count = _may_be_count(outcome, codes)
    if may_be_count and offsets:
        return "an offset suggests a rate"
    if may_be_count and plan.is_beside_counts:
        return "the main model is one of counts"
    return None


def _may_be_count(outcome: Outcome, codes: Collection[str]) -> bool:
    is_whole = "negative" not in codes and "fraction" not in codes
    return outcome.family.is_linear and outcome.variable.kind == "Column" and is_whole


def _has_other_events(outcome: Outcome, positive: Collection[bool | float | str]) -> bool:
    levels = {value_key(level) for level in outcome.levels}
    stated = {key_among(value_key(value), levels) for value in positive}
    return bool(stated and outcome.events) and stated & levels != {value_key(level) for level in outcome.events}


def _has_logarithm(expression: Node) -> bool:
    return any(node.is_call("log", "log2", "log10", "log1p") for node in expression.walk())
