"""Write the paragraphs of the Methods on a plan's further models.

Each model is described by its differences from the earlier one that is most like it, so that little is repeated.
"""

from collections.abc import Iterator, Mapping
from typing import Final

from fedjob_operator._report.methods.phrases import counted
from fedjob_workloads._studies.paper.assembly import Analysis
from fedjob_workloads._studies.paper.document import Paper
from fedjob_workloads._studies.paper.methods import model_sentences
from fedjob_workloads._studies.paper.passages import stored_records
from fedjob_workloads._studies.schemas.plan import MAIN

_SETTINGS: Final = {
    "subset": "a subset",
    "propensity": "propensity weights",
    "competing": "competing events",
    "times": "estimates at stated times",
    "periods": "periods",
    "validation": "validation",
    "site_estimates": "estimates by site",
    "time_grid": "rounded times",
}
"""The settings whose absence no sentence states."""
_RESULTS: Final = {
    "effects": "marginal effects",
    "adjusted_survival": "adjusted curves",
    "subgroups": "effects in subgroups",
    "splines": "splines",
    "gray_tests": "Gray's test",
    "stratified_log_rank": "the stratified log-rank test",
}
"""Likewise the lists of records. A model can lack these although it has the same settings."""


def further_methods(models: Mapping[str, Paper], analyses: Mapping[str, Analysis]) -> Iterator[str]:
    """Yield a paragraph on the plan, and one for each further model. ``analyses`` are those with results."""
    yield (
        f"The plan had {counted(len(models), 'further model')}. Each model used the observations that were complete "
        "for its own variables; the characteristics describe those of the main model."
    )
    sentences = {name: model_sentences(each.words, each.paper, each.passages) for name, each in analyses.items()}
    earlier = [MAIN]
    for name, paper in models.items():
        if paper.failure is not None:
            yield f"The model “{name}” could not be fitted."
            continue
        distances = {other: len(set(sentences[name]) ^ set(sentences[other])) for other in earlier}
        base = min(distances, key=distances.__getitem__)
        new = [sentence for sentence in sentences[name] if sentence not in sentences[base]]
        opening = f"The model “{name}” followed {'the main model' if base == MAIN else f'“{base}”'}"
        if dropped := list(_dropped(analyses[base], analyses[name])):
            *others, last = dropped
            opening += f" without {', '.join(others)} or {last}" if others else f" without {last}"
        yield " ".join([f"{opening}, except as follows." if new else f"{opening}.", *new])
        earlier.append(name)


def _dropped(base: Analysis, model: Analysis) -> Iterator[str]:
    for setting, phrase in _SETTINGS.items():
        if getattr(base.words.settings, setting) and not getattr(model.words.settings, setting):
            yield phrase
    for attribute, phrase in _RESULTS.items():
        if stored_records(base.paper, attribute) and not stored_records(model.paper, attribute):
            yield phrase
    if base.words.family.models_subdistribution and not model.words.family.models_subdistribution:
        yield "the Fine\N{EN DASH}Gray model"
    if base.paper.survival and not model.paper.survival:
        yield "Kaplan\N{EN DASH}Meier curves"
    elif base.paper.log_rank and not model.paper.log_rank:
        yield "the log-rank test"
    if base.paper.proportional_hazards and not model.paper.proportional_hazards:
        yield "tests of proportional hazards"
    if base.words.formula.strata and not model.words.formula.strata:
        yield "strata"
