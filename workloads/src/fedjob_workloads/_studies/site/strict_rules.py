"""The rules by which a site refuses a study, given its rows.

They run while the client loads the job, before anything about the rows has left. A study needs enough patients, few
enough parameters, the outcome that the policy fixes, and no dates. It may form no *small group*, one with fewer
patients than ``statistics.minCell``.

The server reads each refusal, so the messages quote only the job, and never a value or a count of the site.

The *offer* is what the policy allows for this table; ``offer.own`` names the data parameters that the policy fixes.
A column's *key* is its normalised name.
"""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Final

import numpy as np
from typing_extensions import override

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._datasets.offer import Offer
from fedjob_client._policy.refusal import refuse
from fedjob_client.data.dataset import Array
from fedjob_client.errors import RefusedError
from fedjob_protocol._numerics.patients import patient_total
from fedjob_protocol._tables.clearance import Clearance
from fedjob_protocol._tables.column_rule import Cell
from fedjob_protocol._tables.keys import name_key, value_key
from fedjob_protocol._tables.preparation import Preparation
from fedjob_workloads._studies.consent.fits import fits_of
from fedjob_workloads._studies.consent.rules import (
    changed_treatment,
    model_objections,
    omitting_sites,
    short_names,
    site_estimate_refusals,
)
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.values import Values
from fedjob_workloads._studies.schemas.effects import joint_variables
from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._studies.site.conditions import singling_subset, singling_variables
from fedjob_workloads._studies.site.dates import check_dates
from fedjob_workloads._studies.site.model_columns import ModelColumns
from fedjob_workloads._studies.site.project.spreads import dominated_term
from fedjob_workloads._studies.site.sample import Sample
from fedjob_workloads._studies.survival.disclosure import objections
from fedjob_workloads._tables.data_set import TableParameters
from fedjob_workloads._tables.formula.sites import leaves_out
from fedjob_workloads._tables.formula.tree import SITE, Node
from fedjob_workloads._tables.pooled.refusals import dominated
from fedjob_workloads._tables.reading.table import Table
from fedjob_workloads._tables.site.cells import is_binary

_EXCEPTION: Final = "or write `statistics: {allowSmallGroups: true}` in the site's policy"


@dataclass(frozen=True, slots=True)
class StrictRules:
    """A site's rules for studies. They raise `RefusedError`, or `FormulaError` if the study cannot be computed."""

    offer: Offer
    limits: Disclosure
    settings: TableParameters

    @property
    def _allows_small_groups(self) -> bool:
        return self.offer.min_cell == 1

    def screen(self, table: Table, selection: Selection, columns: Mapping[str, Values], patients: Array | None) -> None:
        """Check the expressions before the frame is built, whose errors and counts could describe a small group."""
        sample = Sample(columns, self.offer.min_cell, patients)
        subset = selection.parameters.subset
        self._check_outcome(table, selection)
        self._check_positive(selection, sample)
        self._check_choice_of_sites(selection)
        if _is_left_out(selection, columns):
            return
        if subset:
            _refuse_singling(singling_subset(subset, sample), sample)
            is_in_subset = np.nan_to_num(sample.values(subset).data) != 0
            sample = sample.of(is_in_subset)
        self._check_rows(len(sample), sample.patients)
        if not len(sample):
            return
        check_dates(_summed(selection), selection.formula, sample)
        computed = [variable for variable in selection.required if variable.kind == "Call"]
        described = selection.computed_descriptions
        _refuse_singling(singling_variables([*computed, *described], sample, _only_described(selection)), sample)
        if not self._allows_small_groups and (joint := joint_variables(selection)):
            raise RefusedError(f"statistics.allowSmallGroups: {changed_treatment(joint)}, {_EXCEPTION}")

    def check(self, frame: Frame, columns_with_small_groups: Collection[str]) -> None:
        """Check the model that the formula builds, given the columns of the file that have small groups."""
        if _is_left_out(frame.selection, frame.columns):
            return
        for selection in fits_of(frame.selection):
            self._check_fit(replace(frame, selection=selection), columns_with_small_groups)

    def _check_fit(self, frame: Frame, columns_with_small_groups: Collection[str]) -> None:
        self._check_rows(len(frame), frame.patients)
        if not len(frame):  # all its sums are zero
            return
        self._check_model(frame)
        model = ModelColumns(frame)
        sample = model.sample
        if len(frame) < frame.eligible:  # without the incomplete rows, a group may have become small
            described = _only_described(frame.selection)
            _refuse_singling(singling_variables(_summed(frame.selection), sample, described), sample)
        reasons = [*objections(frame), *_site_estimates(frame)]
        ratio = self.limits.max_parameter_ratio
        if model.parameters > ratio * sample.patient_count:
            unit = sample.unit.removesuffix("s")
            excess = f"the model has more than {ratio:g} parameters for each {unit} of this site"
            reasons.append(f"statistics.maxParameterRatio: {excess}; use fewer terms, or raise it in the site's policy")
        if sample.min_cell > 1 and (problem := _small_groups(frame, model, columns_with_small_groups)):
            reasons.append(f"statistics.allowSmallGroups: {problem}, {_EXCEPTION}")
        if reasons:
            raise RefusedError("; ".join(reasons))

    def check_levels(self, frames: Collection[Frame], preparation: Preparation) -> None:
        """Refuse levels for a column that was checked as numbers: the server writes them, and could list each value."""
        keys_with_levels = {feature.key for feature in preparation.features if feature.levels}
        for key in sorted(keys_with_levels):
            reading = [frame for frame in frames if key in frame.columns]
            # If one model has it as a factor, its small groups were sought in the rows of every model.
            was_checked = any(_has_as_factor(frame, key) for frame in reading)
            for frame in reading:
                values = frame.columns[key].of(frame.rows)
                is_harmless = was_checked or self._allows_small_groups or _has_two_values(values)
                if values.kind == "Date" or not is_harmless:
                    problem = f"the model has categories for column {key!r}, which has none at this site"
                    raise RefusedError(f"data: {problem}; list it in data.parameters.categorical")

    def _check_rows(self, rows: int, patients: Array | None) -> None:
        # A site that forbids small groups refuses zero rows too. Accepting none but refusing one would tell
        # whether a guessed patient exists.
        if not rows and self._allows_small_groups:
            return
        least = max(self.limits.min_rows, self.offer.min_cell)
        if patient_total(rows, patients) < least:
            unit = "complete rows" if patients is None else "patients with complete rows"
            raise RefusedError(
                f"statistics.minRows: this site has fewer than {least} {unit} for the study; widen the subset, "
                "leave the site out, or, if its rows may be shown, write "
                "`statistics: {minRows: 1, allowSmallGroups: true, maxParameterRatio: 100}` in its policy"
            )

    def _check_choice_of_sites(self, selection: Selection) -> None:
        """Ask for the consent also where no row is analysed, since the total without a site shows its part too."""
        if omitting_sites(selection.parameters) and not self.offer.allows_site_estimates:
            raise RefusedError("; ".join(site_estimate_refusals(selection)))

    def _check_model(self, frame: Frame) -> None:
        """If the study names no model, infer it from this site's outcome, and refuse it unless the policy lists it."""
        formula = frame.selection.formula
        parameters = frame.selection.parameters
        if parameters.model is None and formula.time is None:
            outcome = frame.values[formula.outcome.key]
            has_events = outcome.kind != "Number" or parameters.positive or np.isin(outcome.data, (0, 1)).all()
            refuse(model_objections(self.offer.trainers, "logistic" if has_events else "linear"))

    def _check_outcome(self, table: Table, selection: Selection) -> None:
        """If the policy sets label, time or event, refuse a study that has another column in that role."""
        formula = selection.formula
        roles = {"time": formula.time, "event": formula.outcome} if formula.time else {"label": formula.outcome}
        for role in sorted(self.offer.own & {"label", "time", "event"}):
            required_key = _column_key(table, getattr(self.settings, role))
            if role not in roles or roles[role].columns != {required_key}:
                remedy = "ask the site for the column to put before the ~, or remove it from the site's policy"
                raise RefusedError(f"data: {role} is set by the site, and the study has another outcome; {remedy}")

    def _check_positive(self, selection: Selection, sample: Sample) -> None:
        """If the policy says which outcomes count as the event, refuse a study that divides them otherwise."""
        if "positive" not in self.offer.own:
            return
        outcome_keys = selection.formula.outcome.columns
        if all(_has_two_values(sample.columns[key]) for key in outcome_keys):
            return  # two values can be divided in only one way
        study = selection.parameters
        events_of_study = set(map(value_key, study.positive))
        events_of_policy = set(map(value_key, self.settings.positive or ()))
        selects_by_outcome = study.subset is not None and not study.subset.columns.isdisjoint(outcome_keys)
        divides_further = bool(study.competing) or selection.formula.outcome.kind != "Column"
        if events_of_study != events_of_policy or selects_by_outcome or divides_further:
            remedy = "give the study the same, and no subset by its outcome, or remove it from the site's policy"
            raise RefusedError(f"data: positive is set by the site; {remedy}")


@dataclass(frozen=True, slots=True)
class ClearedRules(StrictRules):
    """The rules that remain in a project, if its sites count their patients together or have granted an exception."""

    clearance: Clearance

    @override
    def screen(self, table: Table, selection: Selection, columns: Mapping[str, Values], patients: Array | None) -> None:
        sample = Sample(columns, self.offer.min_cell, patients)
        self._check_outcome(table, selection)
        self._check_positive(selection, sample)
        self._check_choice_of_sites(selection)
        check_dates(_summed(selection), selection.formula, sample)

    @override
    def _check_fit(self, frame: Frame, columns_with_small_groups: Collection[str]) -> None:
        if not len(frame):
            return
        self._check_model(frame)
        if reasons := [*objections(frame), *_site_estimates(frame)]:
            raise RefusedError("; ".join(reasons))


def _summed(selection: Selection) -> tuple[Node, ...]:
    """Return the variables of the fits, and the computed ones that are only described."""
    return (*selection.modelled, *selection.computed_descriptions)


def _only_described(selection: Selection) -> list[Node]:
    """Return the computed variables that neither enter a fit nor choose its rows."""
    return [node for node in selection.computed_descriptions if node not in selection.required]


def _is_left_out(selection: Selection, columns: Mapping[str, Values]) -> bool:
    """Return whether the subset excludes this site by its name. Having no row then answers no guess."""
    return SITE in columns and leaves_out(selection.parameters.subset, columns[SITE].levels[0])


def _column_key(table: Table, column: Cell) -> str:
    """Return the key of a column that a policy gives by its name or its position."""
    key = name_key(column)
    if key not in table.keys and type(column) is int and 0 <= column < len(table.keys):  # a column may be named "3"
        return table.keys[column]
    return key


def _has_as_factor(frame: Frame, key: str) -> bool:
    return frame.columns[key].kind == "Category" or key in frame.selection.categorical


def _has_two_values(values: Values) -> bool:
    """Return whether a column has at most two different values, apart from missing ones."""
    return is_binary(values.data[~np.isnan(values.data)])


def _refuse_singling(search: Iterator[Node], sample: Sample) -> None:
    """Refuse the expressions that a search yields. The search does not run if the site allows small groups."""
    if sample.min_cell > 1 and (texts := [node.text for node in search]):
        problem = f"could single out fewer than {sample.min_cell} {sample.unit}"
        remedy = "use wider groups, move a threshold inwards"
        raise RefusedError(f"statistics.allowSmallGroups: {short_names(texts)} {problem}; {remedy}, {_EXCEPTION}")


def _site_estimates(frame: Frame) -> Iterator[str]:
    """Yield a refusal for each term that gives this site's own estimate, if the policy does not consent to that."""
    if not frame.consent.site_estimates:
        yield from site_estimate_refusals(frame.selection)


def _small_groups(frame: Frame, model: ModelColumns, columns_with_small_groups: Collection[str]) -> str | None:
    """Describe the first kind of small group that the study has, with its remedy."""
    min_cell = model.sample.min_cell
    unit = model.sample.unit
    cluster = frame.selection.formula.cluster
    if cluster and cluster.columns:
        unit = "clusters"
        cluster_count = frame.clusters.max() + 1
        if cluster_count < min_cell:
            return f"{short_names([cluster.text])} gives fewer than {min_cell} clusters; remove cluster()"
    names = sorted(columns_with_small_groups) if columns_with_small_groups else list(model.small_tables())
    if names:
        if not columns_with_small_groups and model.is_crossed_only_for_by(names):
            remedy = "`by` (--by) asks for these counts, which a model's sums show too, so omit it, join values"
        elif not columns_with_small_groups and model.has_known_weights:
            remedy = "weights from factors alone show each combination of them, so join values, use fewer factors"
        elif frame.selection.parameters.subset:
            remedy = "join values, use fewer terms, widen the subset"
        else:
            remedy = "join values, use fewer terms"
        return f"fewer than {min_cell} {unit} have some value of {short_names(names)}; {remedy}"
    if any(0 < model.sample.count(group) < min_cell for group in model.events_by_period()):
        return f"fewer than {min_cell} {model.sample.unit} of an arm have an event in some period; use wider periods"
    if not frame.consent.clearance and (name := dominated_term(frame)):  # a project tests it on all sites together
        return dominated(name)
    return None
