"""Hold a study to a strict policy, before anything about its rows leaves. Messages quote only the job."""

from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass
from typing import Final

import numpy as np

from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._datasets.offer import Offer
from fedjob_client._datasets.reading.keys import name_key, value_key
from fedjob_client._datasets.reading.table import Table
from fedjob_client._datasets.table import TableParameters
from fedjob_client._policy.refusal import refuse
from fedjob_client._tables.cells import is_binary
from fedjob_client.data.dataset import Array
from fedjob_client.errors import RefusedError
from fedjob_protocol._formula.functions import operands, unwrapped
from fedjob_protocol._formula.terms import distinct
from fedjob_protocol._formula.tree import Node
from fedjob_protocol._schemas.study_parameters import Selection
from fedjob_protocol._tables.patients import patient_total
from fedjob_protocol._tables.preparation import Preparation
from fedjob_workloads._studies.consent.rules import model_objections, short_names, site_estimate_refusals
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.values import Values
from fedjob_workloads._studies.site.conditions import singling_subset, singling_variables
from fedjob_workloads._studies.site.model_columns import ModelColumns
from fedjob_workloads._studies.site.sample import Sample, expressions
from fedjob_workloads._studies.site.shapes import turns
from fedjob_workloads._studies.survival.disclosure import objections

_EXCEPTION: Final = "or write `statistics: {allowSmallGroups: true}` in the site's policy"


@dataclass(frozen=True, slots=True)
class StrictRules:
    """The checks raise `RefusedError`, or `FormulaError` if the study cannot be computed."""

    offer: Offer
    limits: Disclosure
    settings: TableParameters

    def screen(self, table: Table, selection: Selection, columns: Mapping[str, Values], patients: Array | None) -> None:
        """Check the expressions before the frame is built, whose errors and counts of gaps could answer a guess."""
        sample = Sample(columns, self.offer.min_cell, patients)
        formula = selection.formula
        subset = selection.parameters.subset
        self._check_outcome(table, selection, sample)
        if subset:
            _refuse_singling(singling_subset(subset, sample), sample)
            sample = sample.of(np.nan_to_num(sample.values(subset).data) != 0)
        self._check_rows(len(sample), sample.patients)
        if not len(sample):
            return
        _check_dates(formula.variables, sample)
        _refuse_singling(singling_variables((at for at in selection.required if at.kind == "Call"), sample), sample)
        # An error tells of a negative time, and the census of a negative outcome.
        outcome = formula.outcome if unwrapped(formula.outcome).is_call("+", "-") else None
        _refuse_singling((at for at in distinct([formula.start, formula.time, outcome]) if turns(at, sample)), sample)

    def check(self, frame: Frame, small: Collection[str]) -> None:
        """Check the columns that are built. ``small`` are the keys of the file's columns that have small groups."""
        self._check_rows(len(frame), frame.patients)
        if not len(frame):  # all its sums are zero
            return
        self._check_model(frame)
        model, ratio = ModelColumns(frame), self.limits.max_parameter_ratio
        if len(frame) < frame.eligible:
            _refuse_singling(singling_variables(frame.selection.formula.variables, model.sample), model.sample)
        rules = [*objections(frame), *_site_estimates(frame, self.limits)]
        if model.parameters > ratio * model.sample.patient_count:
            unit = model.sample.unit.removesuffix("s")
            excess = f"the model has more than {ratio:g} parameters for each {unit} of this site"
            rules.append(f"statistics.maxParameterRatio: {excess}; use fewer terms, or raise it in the site's policy")
        if model.sample.cell > 1 and (found := _small_groups(frame, model, small)):
            rules.append(f"statistics.allowSmallGroups: {found}, {_EXCEPTION}")
        if rules:
            raise RefusedError("; ".join(rules))

    def check_levels(self, frame: Frame, preparation: Preparation) -> None:
        """Refuse levels for a column that was checked as numbers: the server writes them, and could list each value."""
        for key in sorted({each.key for each in preparation.features if each.levels} & frame.columns.keys()):
            own = frame.columns[key].of(frame.rows)
            is_checked = own.kind == "Category" or key in frame.selection.categorical
            is_harmless = is_checked or self.offer.min_cell == 1 or is_binary(own.data[~np.isnan(own.data)])
            if own.kind == "Date" or not is_harmless:
                found = f"the model has categories for column {key!r}, which has none at this site"
                raise RefusedError(f"strict: {found}; list it in data.parameters.categorical")

    def _check_rows(self, rows: int, patients: Array | None) -> None:
        if not rows and self.offer.min_cell == 1:  # otherwise, accepting none but not one would confirm a guess
            return
        if patient_total(rows, patients) < (least := max(self.limits.min_rows, self.offer.min_cell)):
            unit = "complete rows" if patients is None else "patients with complete rows"
            raise RefusedError(
                f"statistics.minRows: this site has fewer than {least} {unit} for the study; widen the subset, "
                "leave the site out, or, if its rows may be shown, write "
                "`statistics: {minRows: 1, allowSmallGroups: true, maxParameterRatio: 100}` in its policy"
            )

    def _check_model(self, frame: Frame) -> None:
        """Judge a study that names no model by this site's outcome."""
        formula, parameters = frame.selection.formula, frame.selection.parameters
        if self.offer.strict and parameters.model is None and formula.time is None:
            outcome = frame.values[formula.outcome.key]
            has_events = outcome.kind != "Number" or parameters.positive or np.isin(outcome.data, (0, 1)).all()
            refuse(model_objections(self.offer.strict.trainers, "logistic" if has_events else "linear"))

    def _check_outcome(self, table: Table, selection: Selection, sample: Sample) -> None:
        formula, study = selection.formula, selection.parameters
        roles = {"time": formula.time, "event": formula.outcome} if formula.time else {"label": formula.outcome}
        for role in sorted(self.offer.own & {"label", "time", "event"}):
            given = getattr(self.settings, role)
            is_place = type(given) is int and name_key(given) not in table.keys and 0 <= given < len(table.keys)
            if role not in roles or roles[role].columns != {table.keys[given] if is_place else name_key(given)}:
                remedy = "ask the site for the column to put before the ~, or remove it from the site's policy"
                raise RefusedError(f"data: {role} is set by the site, and the study has another outcome; {remedy}")
        if "positive" not in self.offer.own:
            return
        if all(is_binary(own[~np.isnan(own)]) for own in (sample.columns[key].data for key in formula.outcome.columns)):
            return  # two values can be divided in only one way
        is_equal = {*map(value_key, study.positive)} == {*map(value_key, self.settings.positive or ())}
        if not is_equal or (study.subset and study.subset.columns & formula.outcome.columns):
            remedy = "give the study the same, and no subset by its outcome, or remove it from the site's policy"
            raise RefusedError(f"data: positive is set by the site; {remedy}")


def _refuse_singling(nodes: Iterator[Node], sample: Sample) -> None:
    if sample.cell > 1 and (texts := [node.text for node in nodes]):
        found = (
            f"{short_names(texts)} could single out fewer than {sample.cell} {sample.unit}, or test for a rare value"
        )
        remedy = "use wider groups, a threshold instead of a value, or a gentler function"
        raise RefusedError(f"statistics.allowSmallGroups: {found}; {remedy}, {_EXCEPTION}")


def _check_dates(variables: Iterable[Node], sample: Sample) -> None:
    for node in (node for each in variables for node in expressions(each) if node.is_call("-", "difftime")):
        dates = [each for each in operands(node) if each.kind == "Text" or sample.values(each).kind == "Date"]
        if len(dates) > 1 and any(_is_stated_date(each, sample) for each in dates):
            remedy = "subtract two columns, or add a column with the duration to the site's file"
            raise RefusedError(f"data: {short_names([node.text])} gives dates, which a job cannot use; {remedy}")


def _is_stated_date(node: Node, sample: Sample) -> bool:
    """Return whether the job has chosen a date, also by way of a limit that all rows exceed."""
    has_dates = any(sample.columns[key].kind == "Date" for key in node.columns)
    return not has_dates or (any(each.kind == "Text" for each in node.walk()) and len({*sample.finite(node)}) == 1)


def _site_estimates(frame: Frame, limits: Disclosure) -> Iterator[str]:
    """Refuse terms that give this site's own estimate; its own baseline only if the policy says so explicitly."""
    if not frame.consent.site_estimates:
        yield from site_estimate_refusals(frame.selection.formula, with_baseline=limits.allow_site_estimates is False)


def _small_groups(frame: Frame, model: ModelColumns, small: Collection[str]) -> str | None:
    cell = model.sample.cell
    cluster = frame.selection.formula.cluster
    unit = model.sample.unit
    if cluster and cluster.columns:
        unit = "clusters"
        if frame.clusters.max() + 1 < cell:
            return f"{short_names([cluster.text])} gives fewer than {cell} clusters; remove cluster()"
    if names := sorted(small) or [*model.small_tables()]:
        remedy = "join values, use fewer terms" + (", widen the subset" if frame.selection.parameters.subset else "")
        if not small and model.is_crossed_only_for_by(names):
            remedy = "`by` (--by) asks for these counts, so omit it, join values"
        return f"fewer than {cell} {unit} have some value of {short_names(names)}; {remedy}"
    if model.isolates_rows():
        few = f"fewer than {cell} {model.sample.unit}"
        return f"together, the columns single out {few}; remove one that nearly follows from others"
    return None
