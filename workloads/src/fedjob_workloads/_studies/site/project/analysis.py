"""Turn the job of a study into its submission to a project's pooled rules, with one part for each fit of its plan."""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace

import numpy as np
from typing_extensions import override

from fedjob_client._datasets.offer import offer_of
from fedjob_client.errors import RefusedError
from fedjob_protocol._federation.projects import Project
from fedjob_protocol._tables.keys import key_among, name_key, value_key
from fedjob_protocol._tables.summary import NO, YES
from fedjob_protocol.config import ClientConfig
from fedjob_workloads._studies.consent.fits import fits_of
from fedjob_workloads._studies.consent.rules import omitting_sites
from fedjob_workloads._studies.design.model_matrix import coded_columns
from fedjob_workloads._studies.schemas.needed import needed_columns
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._studies.schemas.plan import MAIN
from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._studies.site.project import columns, counted_pairs, lists, parts, route
from fedjob_workloads._studies.site.project.columns import CodedStudy
from fedjob_workloads._studies.site.project.declared import Declared
from fedjob_workloads._studies.site.project.gaps import Gaps, gaps_of
from fedjob_workloads._studies.site.project.lists import Listing
from fedjob_workloads._studies.site.project.spreads import spreads
from fedjob_workloads._studies.site.project.variables import Variables
from fedjob_workloads._tables.formula.functions import source_column
from fedjob_workloads._tables.formula.sites import names_sites
from fedjob_workloads._tables.formula.terms import distinct
from fedjob_workloads._tables.formula.tree import FormulaError, column
from fedjob_workloads._tables.pooled.judge import MAX_COLUMNS
from fedjob_workloads._tables.pooled.ledger import Column, Ledger
from fedjob_workloads._tables.pooled.refusals import in_model, too_many_columns
from fedjob_workloads._tables.pooled.submission import (
    Analysis,
    CohortRows,
    ColumnSource,
    Figure,
    Submission,
    columns_of,
)
from fedjob_workloads._tables.schemas import withheld
from fedjob_workloads._tables.site.opening.settings import column_keys, table_settings


def in_project(config: ClientConfig, project: Project, rows: CohortRows) -> "StudyAnalysis":
    """Return a project's study. Raise `RefusedError` if it needs levels that the project does not declare."""
    declared = Declared.of(project)
    offer = offer_of(config.data)
    is_exception = offer is not None and offer.is_exception
    listed = (config.privacy.columns if config.privacy else None) or ()
    categories = {name_key(column.name): column.categories or () for column in listed}
    ignored = column_keys(table_settings(config.data).ignore)
    behind_dot = [key for key in categories.keys() - ignored if not declared.is_date(key)]
    try:
        selections = StudyParameters.model_validate(config.site_algorithm.parameters).selections(behind_dot)
    except FormulaError as error:
        raise RefusedError(f"formula: {error}") from None
    if names_sites(selections[MAIN].parameters.subset):
        raise RefusedError("project: all its sites take part in the main model; use .site in a further one's subset")
    # Every model counts the levels of a column that any of them has as a factor.
    categorical = frozenset(
        key
        for selection in selections.values()
        for key in selection.surveyed
        if key in selection.categorical or categories.get(key) or declared.is_category(key)
    )
    for key in sorted(categorical):
        levels = declared.levels.get(key, ())
        if not levels or any(key_among(value_key(name), levels) not in levels for name in categories.get(key, ())):
            remedy = "use cut() or a threshold, or have the sites list them in their offers and amend the project"
            raise RefusedError(f"project: it does not declare these categories of column {key!r}; {remedy}")
    for name, selection in () if is_exception else selections.items():
        try:
            declared.check_spelling([*selection.required, *selection.variables, selection.parameters.subset])
        except FormulaError as error:
            raise RefusedError(in_model(name, f"formula: {error}")) from None
    return StudyAnalysis(selections, declared, categorical, rows, is_exception=is_exception)


class StudyAnalysis(Analysis):
    """The models of a study by their names. ``categorical`` has the columns whose levels they count."""

    def __init__(
        self,
        selections: Mapping[str, Selection],
        declared: Declared,
        categorical: frozenset[str],
        rows: ColumnSource,
        *,
        is_exception: bool = False,
    ) -> None:
        self._selections = selections
        self._declared = declared
        self._categorical = categorical
        self._rows = rows
        self._is_exception = is_exception
        self.further_models = tuple(name for name in selections if name != MAIN)
        needed = {key for model in selections.values() for key in needed_columns(model)}
        self.needed = tuple(key for key in declared.keys if key in needed - declared.complete)

    @override
    def submission(self, ledger: Ledger) -> Submission:
        fits: list[Submission] = []
        for name, model in self._selections.items():
            for selection in fits_of(model):
                try:
                    fit, *counted = self._of_fit(selection, ledger)
                except FormulaError as error:
                    raise RefusedError(in_model(name, f"formula: {error}")) from None
                optional = tuple(self._named(fit.optional, name)) if selection is model else ()
                fits.append(replace(fit, name=name, optional=optional))
                fits += [replace(each, name=name) for each in counted]
        main, *further = _on_one_route(fits)
        return replace(main, further=tuple(further))

    def _named(self, optional: Iterable[Figure], model: str) -> Iterator[Figure]:
        """Name a model's optional figures. The plan has one survey, which looks for its own under the plain names."""
        first = next(iter(self._selections.values()))  # the main model, unless a site has no row for it
        further_keys = self._selections[model].surveyed - first.surveyed
        of_survey = {withheld.overall(column(key)) for key in further_keys}
        for figure in optional:
            yield figure._replace(name=withheld.of_model(model, figure.name))
            if figure.name in of_survey:
                yield figure

    def _of_fit(self, selection: Selection, ledger: Ledger) -> list[Submission]:
        outcome = selection.formula.outcome
        model = selection.parameters.model
        family = selection.parameters.family
        two_valued = frozenset(key for key, is_two_valued in ledger.is_two_valued.items() if is_two_valued)
        variables = Variables(self._declared, self._categorical, two_valued)
        # Without a stated model, the study chooses one by the values of the outcome.
        seems_linear = model is None and selection.formula.time is None and not variables.is_factor(outcome)
        may_be_linear = family.is_linear or (model is None and not self._has_events(selection, variables))
        gaps = gaps_of(selection, self._declared, ledger)
        is_linear = family.is_linear or seems_linear
        study = CodedStudy(selection, variables, gaps=gaps, is_linear=is_linear, is_exception=self._is_exception)
        alone = replace(study, gaps=Gaps())  # for the figures that are not compared with other rows

        by_site_advice = route.by_site_advice(selection, may_be_linear=may_be_linear)
        required = _figures(study, lists.REQUIRED)
        measured = Figure("the outcome", study.within([parts.value(outcome)]), 'state model="logistic"')
        fit = Submission(
            is_pooled=by_site_advice is None,
            omits_sites=omitting_sites(selection.parameters) is not None,
            by_site_advice=by_site_advice or "",
            analysed=study.analysed,
            parameters=_parameters(study),
            required=required,
            optional=_figures(study, lists.OPTIONAL),
            fitted=_figures(alone, lists.FITTED),
            separable=columns_of(_figures(study, lists.SEPARABLE)),
            informs_fit=self._informs_fit(study),
            terms=_figures(alone, [columns.model_columns, columns.stratified_columns]),
            measured=measured if seems_linear else None,
            spreads=spreads(alone),
            has_site_estimates=_has_site_estimates(selection),
        )
        return [fit, *_counted(fit, alone)]

    def _has_events(self, selection: Selection, variables: Variables) -> bool:
        """Return whether the outcome is sure to give a logistic model."""
        outcome = selection.formula.outcome
        key = source_column(outcome)
        levels = variables.levels(outcome)
        if key is None or self._declared.is_category(key) or key not in selection.plain:
            return bool(levels)
        return set(levels) == {NO, YES}

    def _informs_fit(self, study: CodedStudy) -> bool:
        """Return false if this site fits its own intercept to a constant outcome, which can leave it no weight."""
        if not study.formula.has_site_intercepts:
            return True
        outcome = study.formula.outcome
        is_analysed = self._rows.column(study.analysed) != 0
        if positive := study.selection.parameters.positive:
            values = self._rows.matrix(parts.level_flags(outcome, map(value_key, positive)), is_analysed).max(axis=1)
        else:
            values = self._rows.matrix(study.variables.columns(outcome), is_analysed)
        return bool(np.any(values != values[:1]))


def _counted(fit: Submission, study: CodedStudy) -> Iterator[Submission]:
    """Yield the groups that a fit counts. Those of different rows are judged apart, since no total compares them."""
    in_analysed_rows = _figures(study, [counted_pairs.in_analysed_rows])
    for figures in (in_analysed_rows, *counted_pairs.beyond_subset(study)):
        if figures:
            yield Submission(
                is_pooled=fit.is_pooled,
                omits_sites=fit.omits_sites,
                by_site_advice=fit.by_site_advice,
                analysed=fit.analysed,
                fitted=tuple(figures),
                only_counts=True,
            )


def _has_site_estimates(selection: Selection) -> bool:
    differs_by_site = any(len(term) > len(distinct(term)) > 0 for term in selection.formula.terms)
    return differs_by_site or selection.parameters.site_estimates or names_sites(selection.parameters.subset)


def _on_one_route(fits: Sequence[Submission]) -> list[Submission]:
    """Send all fits by site if one has to go that way, and say so in the advice for the others."""
    cause = next((fit for fit in fits if not fit.is_pooled), None)
    if cause is None:
        return list(fits)
    model = f"model {cause.name!r}" if cause.name else "the main model"
    apart = f"that is because of {model}; run the two as separate analyses"
    routed = []
    for fit in fits:
        of_others = cause.by_site_advice if fit.name == cause.name else apart
        routed.append(replace(fit, is_pooled=False, by_site_advice=fit.by_site_advice or of_others))
    return routed


def _figures(study: CodedStudy, listings: Iterable[Listing]) -> tuple[Figure, ...]:
    figures = []
    seen: set[Column] = set()
    for listing in listings:
        for figure in listing(study):
            figures.append(figure)
            seen.update(figure.columns)
            if len(seen) > MAX_COLUMNS:
                raise RefusedError(too_many_columns(MAX_COLUMNS))
    return tuple(figures)


def _parameters(study: CodedStudy) -> int:
    """Return the number of coefficients if every declared level occurs."""
    levels = {node.key: study.variables.levels(node) for term in study.terms for node in term}
    return 1 + len(coded_columns(study.terms, levels, has_intercept=True))
