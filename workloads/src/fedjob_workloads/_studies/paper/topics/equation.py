"""Put a model's equation into the JSON of its report, with the notes that each prediction carries."""

from collections.abc import Iterator
from typing import Any, Final

from fedjob_protocol._tables.keys import name_key
from fedjob_workloads._studies.paper.document import Paper, Place
from fedjob_workloads._studies.paper.topic import Passage, Topic
from fedjob_workloads._studies.paper.wording import Wording
from fedjob_workloads._studies.schemas.equation import Equation, EquationVariable
from fedjob_workloads._tables.formula.tree import SITE


def _write(words: Wording, _report: Paper) -> Passage | None:
    stored = words.result.equation
    if stored is None:
        return None
    data = words.job_results.job.spec.data
    parameters = data.parameters if data else {}
    fields = {
        "variables": tuple(_with_site_names(variable, words) for variable in stored.variables),
        "classes": tuple(words.names.level(words.result.outcome.column, key) for key in stored.classes),
        "reason": stored.reason and words.names.text(stored.reason),
        "reading": {name: parameters[name] for name in ("missingValues", "recode") if name in parameters},
        "notes": tuple(_notes(words, stored)),
        **_within_follow_up(words, stored),
    }
    equation = stored.model_copy(update=fields)
    return Passage(fields={"equation": equation.model_dump(mode="json", by_alias=True, exclude_defaults=True)})


def with_spreads(paper: Paper, main: Paper) -> Paper:
    """Add to a model's equation the means and standard deviations that the main model's Table 1 shows."""
    equation = (paper.model_extra or {}).get("equation")
    if not equation or main.baseline is None:
        return paper
    cells = {name_key(each.name): each.numbers.overall for each in main.baseline.variables if each.numbers}
    spreads = {
        key: [cell.mean, cell.standard_deviation]
        for key, cell in cells.items()
        if key in equation.get("inputs", ()) and cell.mean is not None and cell.standard_deviation
    }
    return paper.model_copy(update={"equation": {**equation, "spreads": spreads}}) if spreads else paper


def _with_site_names(variable: EquationVariable, words: Wording) -> EquationVariable:
    if variable.expression != SITE:
        return variable
    return variable.model_copy(update={"levels": tuple(map(words.names.text, variable.levels))})


def _within_follow_up(words: Wording, equation: Equation) -> dict[str, Any]:
    """Drop the times at which no patient is followed any more. The hazard would merely keep its last value there."""
    summary = words.result.survival_summary
    stated = summary.stated if summary else ()
    unreached = {point.time for point in stated} - {point.time for point in stated if point.at_risk}
    baselines = tuple(baseline for baseline in equation.baselines if baseline.time not in unreached)
    if equation.baselines and not baselines:
        return {"baselines": (), "no_baseline": "no patient was followed until any of times; state earlier ones"}
    return {"baselines": baselines}


def _notes(words: Wording, equation: Equation) -> Iterator[str]:
    if equation.baselines:
        yield f"each risk is that of {words.event} by the stated {words.time}"
    elif words.family.is_binary:
        yield f"each prediction is the probability of {words.event}"
    if equation.baselines and equation.strata:
        yield "a risk is too low if the follow-up of its stratum ended before the stated time, which is not checked"
    if words.settings.subset:
        yield f"the model was fitted to rows with {words.settings.subset.text}; new rows are not checked for that"
    if words.formula.has_random_intercept:
        yield "the predictions are for a site whose random intercept is 0"
    if words.settings.propensity:
        yield "the model is weighted, so it predicts for the weighted population, and not for the patients as treated"


TOPIC: Final = Topic(place=Place.TERMS, write=_write)
