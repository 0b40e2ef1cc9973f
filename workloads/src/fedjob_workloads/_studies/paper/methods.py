"""Write the section "Methods" of a study's report, which authors copy into their paper.

It is written last, from the finished report: each sentence appears only if the report has what it describes, and takes
its counts from there, so that it reveals none that the tables hide.

``words`` has the study's settings, formula and true result, and the phrases for them. In the report, ``None`` is a
hidden count, and ``min_cell`` is the smallest that is shown.
"""

from collections.abc import Iterator, Mapping, Sequence
from typing import Final

from fedjob_operator._report.methods.phrases import counted
from fedjob_operator._report.methods.protection import protection
from fedjob_workloads._studies.paper.document import Paper
from fedjob_workloads._studies.paper.recoding import recoding
from fedjob_workloads._studies.paper.topic import Passage, Subject
from fedjob_workloads._studies.paper.wording import Wording
from fedjob_workloads._tables.formula.tree import SITE
from fedjob_workloads._tables.paper.project import project_methods

_TEST_NAMES: Final = {"F": "F tests", "LikelihoodRatio": "likelihood-ratio tests"}


def methods(words: Wording, report: Paper, passages: Sequence[Passage], further: Sequence[str] = ()) -> str:
    """Return a line for each paragraph: the data, the analysis, any ``further`` models, and the computation."""
    data = [
        *project_methods(report.project, report.min_cell),
        *_rows(words, report),
        _outcome(words, report.flow.events if report.flow else None),
        *_definitions(words),
        *recoding(words.job_results.job),
    ]
    analysis = [*_table_one(words, report), *_analysis(words, report, passages)]
    paragraphs = [data, analysis, *([paragraph] for paragraph in further), list(_software(words, report))]
    return "\n".join(" ".join(filter(None, sentences)) for sentences in paragraphs)


def model_sentences(words: Wording, report: Paper, passages: Sequence[Passage]) -> list[str]:
    """Return the sentences in which the models of a plan can differ."""
    sentences = [*_eligibility(words), _outcome(words, None), *_analysis(words, report, passages)]
    if report.omissions:
        sentences += _limits_of_masks(words)
    return list(filter(None, sentences))


def _definitions(words: Wording) -> Iterator[str]:
    for column in words.settings.derived:
        if not words.is_self_explaining(column.alias):
            yield f"{words.explained(column.alias)} was defined as {column.definition}."


def _analysis(words: Wording, report: Paper, passages: Sequence[Passage]) -> Iterator[str]:
    reworded = {subject: text for passage in passages for subject, text in passage.rewording.items()}
    if words.result.failure is None:
        yield from _fit(words, reworded)
    else:
        yield f"The model {words.settings.formula.text} could not be fitted."
    yield from _standard_errors(words, reworded)
    yield from _further_analyses(words, report, reworded)
    yield from dict.fromkeys(sentence for passage in passages for sentence in passage.methods)


def _eligibility(words: Wording) -> Iterator[str]:
    if words.settings.subset:
        yield f"Observations were eligible if {words.settings.subset.text}."


def omissions(words: Wording) -> tuple[str, ...]:
    """Return the sentences on how secure aggregation affects the report."""
    return ("With secure aggregation, there is no table of characteristics by site.", *_limits_of_masks(words))


def _limits_of_masks(words: Wording) -> Iterator[str]:
    if words.selection.has_site_term or words.result.heterogeneity:
        yield "The study asked for effects of single sites, which masks do not hide."


def _rows(words: Wording, report: Paper) -> Iterator[str]:
    sites = counted(report.site_count, "simulated site" if words.job_results.is_simulated else "site")
    rows = f"{report.flow.analysed:,} " if report.flow and report.flow.analysed else ""
    yield f"We analysed {rows}observations from {sites}."
    clusters = report.model.clusters if report.model else None
    if clusters is not None and clusters >= report.min_cell:
        yield f"They formed {clusters:,} clusters; the tables count observations."
    yield from _eligibility(words)
    incomplete = report.flow.incomplete if report.flow else 0
    if words.result.flow.joins_exclusions or (incomplete is None and not words.settings.has_table_one):
        yield "We excluded any with a missing value in the model (complete-case analysis)."
    elif incomplete == 0:
        yield f"None {'of the sample ' if report.project else ''}was excluded for missing values."
    else:
        excluded = f"fewer than {report.min_cell}" if incomplete is None else f"{incomplete:,}"
        yield f"We excluded {excluded} others with a missing value in the model (complete-case analysis)."


def _outcome(words: Wording, count: int | None) -> str:
    other_levels = words.result.other_levels
    event = words.event_title
    details = [words.event if event != words.event else "", f"{count:,} events" if count else ""]
    if any(details):
        event = f"{event} ({'; '.join(filter(None, details))})"
    if words.is_survival and event:
        unit = words.names.unit(words.time)
        time = f"{words.time}, in {unit}" if unit and unit != words.time else words.time
        entry = f", with entry at {words.name_of(words.formula.start)}" if words.formula.start else ""
        censoring = "" if words.settings.competing else "; other times were censored"
        return f"The outcome was the time ({time}{entry}) to {event}{censoring}."
    if event and words.result.outcome.column:
        return f"The event was {event}, as opposed to {words.outcome_titles(other_levels, ' or ')}."
    if event:
        return f"The event was {event}."
    outcome = words.explained(words.outcome)
    if other_levels:  # levels without an event are those of an ordinal outcome
        return f"The outcome was {outcome}, ordered as {words.outcome_titles(other_levels, ' < ')}."
    return f"The outcome was {outcome}."


def _table_one(words: Wording, report: Paper) -> Iterator[str]:
    table = report.baseline
    if table is None or not table.variables:
        return
    numbers = [variable.numbers for variable in table.variables if variable.numbers]
    statistics = {
        "mean (standard deviation)": bool(numbers),
        "median (quartiles)": any(row.overall.median is not None for row in numbers),
        "number (percentage)": any(variable.levels for variable in table.variables),
    }
    *others, last = (name for name, is_given in statistics.items() if is_given)
    listed = f"{', '.join(others)} or {last}" if others else last
    yield f"Characteristics are given as {listed}."
    if any(variable.standardised_difference is not None for variable in table.variables):
        pairs = ", averaged over all pairs" if len(table.rows.groups) > 2 else ""
        yield f"The groups of {words.explained(table.by or '')} were compared by standardised mean differences{pairs}."


def _fit(words: Wording, reworded: Mapping[Subject, str]) -> Iterator[str]:
    formula = words.formula
    settings = words.settings
    if words.is_survival and not formula.terms:
        yield f"The formula {settings.formula.text} has no covariates."
        return
    yield reworded["fit"] if "fit" in reworded else f"{words.model} was fitted by {_estimator(words)}."
    yield f"In R's notation, the model was {settings.formula.text}."
    if settings.has_dot:  # as in "ill ~ .", which does not name the terms
        terms = [":".join(map(words.name_of, term)) for term in formula.terms]
        yield f"Its terms were {', '.join(terms)}."
    if formula.has_site_intercepts:
        yield (
            "Each site had an intercept of its own (a fixed effect), which was profiled out at that site and is not "
            "reported; in R, the site as a factor in place of strata(.site) gives the same estimates."
        )
    elif formula.strata:
        yield f"The baseline hazard was stratified by {' and '.join(map(words.name_of, formula.strata))}."
    main_effects = [term[0] for term in formula.terms if len(term) == 1]
    if any(variable.is_constant(SITE) for variable in main_effects):
        yield "The site (.site) was a fixed effect."
    if settings.time_grid:
        yield f"Wherever sites added sums by time, times were rounded up to multiples of {settings.time_grid:g}."


def _estimator(words: Wording) -> str:
    if words.is_survival:
        ties = "Breslow" if words.family.models_subdistribution else "Efron"
        return f"maximum partial likelihood, with {ties}'s method for ties"
    is_linear = words.family.has_dispersion
    if not words.formula.has_random_intercept:
        return "least squares" if is_linear else "maximum likelihood"
    method = "restricted maximum likelihood" if is_linear else "maximum likelihood with adaptive quadrature"
    return f"{method}, with a random intercept for each site"


def _standard_errors(words: Wording, reworded: Mapping[Subject, str]) -> Iterator[str]:
    fit = words.result.regression
    if fit is None or not fit.coefficients:
        return
    if "errors" in reworded:
        yield reworded["errors"]
    elif words.cluster:
        yield f"Standard errors were robust to clustering by {words.cluster} (sandwich estimator, HC0)."
    elif fit.errors == "Robust":
        yield "Standard errors were robust (sandwich estimator, HC0)."
    else:
        yield "Standard errors were model-based."
    has_degrees = any(term.adjusted.degrees_of_freedom for term in fit.coefficients)
    t = "normal or, for a property of whole sites, the t" if words.formula.has_random_intercept else "t"
    distribution = t if has_degrees else "normal"
    yield (
        f"We report {words.ratio or 'coefficient'}s with Wald 95 % confidence intervals and two-sided p values "
        f"from the {distribution} distribution, without correction for multiple tests."
    )


def _further_analyses(words: Wording, report: Paper, reworded: Mapping[Subject, str]) -> Iterator[str]:
    if report.tests:
        tests = " or ".join(dict.fromkeys(_TEST_NAMES.get(test.method, "Wald tests") for test in report.tests))
        yield f"Interactions and terms with several coefficients were tested jointly by {tests}."
    if "curves" in reworded:
        yield reworded["curves"]
    elif report.survival:
        comparison = ", and compared by the log-rank test" if report.log_rank else ""
        variance = "" if report.lacks_survival_errors else " with Greenwood's variance"
        yield f"Survival was estimated by the Kaplan\N{EN DASH}Meier method{variance}{comparison}."
    if report.proportional_hazards:
        yield "Proportional hazards were checked by score tests of a linear change of each effect with time."
    if any(effects.test for effects in report.site_effects or ()):
        yield (
            f"The effect of {words.names.noun(words.by or '')} was also estimated at each site; "
            "these estimates were combined by "
            "inverse variance and by the method of DerSimonian and Laird, and compared by Cochran's Q and I²."
        )


def _software(words: Wording, report: Paper) -> Iterator[str]:
    yield f"The analysis used fedjob {words.result.version}, which fits the pooled model from the sites' sums."
    yield from protection(words.job_results)
    has_secure_aggregation = bool(report.omissions)
    if has_secure_aggregation:
        yield from _limits_of_masks(words)
    yield f"The tables omit counts below {report.min_cell}, and the cells that would reveal them."
