"""The census, round 1 of a study: count the rows, the levels that occur, and the codes of the outcome.

The columns of a model depend on all sites. If one has the stages I and II, and another II and III, both must build
columns for II and III. The preparation has named the *candidates* for each variable's levels, and the census counts
them in each site's frame. A *flag* is a sum of 0 or 1 from each site, of which only the sign is kept.

``min_cell`` is the fewest patients that a site allows in a group.

A site that withholds the rows of some levels *blinds* them: it sends huge negative numbers, which under masks are
secret. The totals then tell nothing of the other sites either, and are stored as -1.

In a project, the clearance says which counts none of them sends. No site's number of rows is known there, so the census
also counts the sites that have any.
"""

import secrets
from collections.abc import Iterator, Mapping
from functools import cached_property
from itertools import islice
from typing import Any, Final

import numpy as np

from fedjob_protocol._federation.names import MAX_SITES
from fedjob_protocol._numerics.patients import count_patients, has_repeats, patients_of
from fedjob_protocol._tables.clearance import Clearance
from fedjob_protocol._tables.keys import is_number, key_among
from fedjob_protocol._tables.preparation import OTHER, Preparation
from fedjob_protocol._tables.summary import NO, YES
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.evaluation import evaluate
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.outcome import (
    OUTCOME_CODES,
    PlanOutcome,
    outcome_codes,
    pooled_code_sums,
    pooled_codes,
)
from fedjob_workloads._studies.rounds.task import Memory
from fedjob_workloads._studies.schemas.selection import Selection
from fedjob_workloads._studies.schemas.validation import LEAVE_SITE_OUT
from fedjob_workloads._tables.formula import functions, sites
from fedjob_workloads._tables.formula.functions import Levels
from fedjob_workloads._tables.formula.tree import SITE, FormulaError, Node
from fedjob_workloads._tables.schemas import withheld

_FLAGS: Final = ("partial", "dependent", "kinds", "codes", "words", "refusals", "ungrouped")
_BLINDED: Final = -1
_NOISE: Final = range(2**40, 2**52)
"""Far more than any number of rows, and still exact as a float."""


class Census:
    """The sums of round 1. Unlike later tasks, it also hears the sites that have no row left."""

    def __init__(
        self,
        selection: Selection,
        preparation: Preparation,
        *,
        client_slots: int = 0,
        factors_of_others: frozenset[str] = frozenset(),
        plan_outcome: PlanOutcome | None = None,
    ) -> None:
        self._client_slots = client_slots
        """The number of clients in a plan, where an answer's weight counts the rows of all models; otherwise 0."""
        self._factors_of_others = factors_of_others
        """The columns that have levels in the survey, even if they have numbers, for the sake of other models."""
        self.plan_outcome = plan_outcome
        """In a plan, once all its models have taken their census: what they have found about this one's outcome."""
        self.selection = selection
        self.clearance = preparation.design.clearance
        self.ordered = frozenset(preparation.design.order or ()).difference(preparation.design.reference)
        """The columns whose levels have the order in ``data.parameters.order``."""
        self.referenced = frozenset(preparation.design.reference)
        """The columns whose first level is stated in ``data.parameters.reference``."""
        self._surveyed = {feature.key: feature.levels for feature in preparation.features}

    @cached_property
    def candidates(self) -> dict[Node, Levels]:
        """The levels that variables can have, from the formula and the survey."""
        analysed = _analysed_keys(self.selection)
        candidates = {}
        for node in self.selection.variables:
            _check_position(node, self.selection.parameters.subset)
            levels = functions.levels(node, self._surveyed.get)
            if levels is None:
                continue
            if self._may_have_numbers(node) and all(level == OTHER or is_number(level) for level in levels):
                levels = tuple(level for level in levels if level != OTHER)
            has_unnamed_levels = OTHER in levels  # the survey joins the values that are too rare to be named
            if not has_unnamed_levels:
                candidates[node] = levels
            elif node.key in analysed:
                remedy = "list all its values, as in factor(x, levels = c(…)), or join them with recode"
                raise FormulaError(f"{node.text} has values that are too rare at every site to be named; {remedy}")
        return candidates

    def _may_have_numbers(self, node: Node) -> bool:
        """Return whether a variable's levels count only if the sites read it as a category."""
        return functions.source_column(node) in self._factors_of_others

    def _counts(self, frame: Frame, node: Node, levels: Levels) -> Any:
        values = frame.values[node.key]
        has_numbers = values.kind == "Number" and all(map(is_number, levels))
        if has_numbers and self._may_have_numbers(node):
            return np.zeros(len(levels))
        return _level_counts(frame, node, levels)

    @cached_property
    def words(self) -> list[tuple[Node, str]]:
        """The expression and the word of each test such as ``arm == "a"``. A word that no site has may be misspelt."""
        trees = filter(
            None, (self.selection.parameters.formula, self.selection.parameters.subset, *self.selection.variables)
        )
        pairs = (pair for tree in trees for node in tree.walk() for pair in _compared_words(node))
        return [(tested, word) for tested, word in dict.fromkeys(pairs) if tested.columns]

    def ask(self) -> dict[str, StudySum]:
        """Return the names, shapes and descriptions of the sums."""
        required = len(self.selection.required)
        variables = len(self.selection.variables)
        sums = {
            "rows": sent.counts.sum(
                3, about="the numbers of rows in the file, in the subset, and without missing values"
            ),
            "partial": sent.flags.sum(about="whether some rows of the file are held out"),
            "dependent": sent.flags.sum(about="whether some patient has several rows"),
            "gaps": sent.counts.sum(
                (2, required), about="for each variable, the rows in which it is missing or undefined"
            ),
            "kinds": sent.flags.sum((3, variables), about="whether each variable has categories, yes and no, or dates"),
            "levels": sent.counts.sum(sum(map(len, self.candidates.values())), about="the rows of each category"),
            "codes": sent.flags.sum(
                len(OUTCOME_CODES), about="whether the outcome is coded by 0, 1 and 2, and is a count"
            ),
            "words": sent.flags.sum(
                len(self.words), about="whether each word in the formula and the subset is a common value"
            ),
            "refusals": sent.flags.sum(2, about="whether the policy withholds event times, and quantiles"),
        }
        if self._has_scores:
            sums["ungrouped"] = sent.flags.sum(
                about="whether the policy withholds groups by predicted risk or propensity"
            )
        if self._named_sites:
            sums["named"] = sent.flags.sum(len(self._named_sites), about="whether the site has each name in the subset")
        if self.clearance:
            sums["powers"] = sent.before_fit.sum(2, about="the sum of a numeric outcome, and of its squares")
            sums["present"] = sent.flags.sum(self._presence_slots, about="whether the site has any analysed row")
        if self._client_slots:
            sums["by_client"] = sent.flags.sum(
                self._client_slots, about="whether the site has any analysed row, under its name"
            )
        return sums

    @property
    def _has_scores(self) -> bool:
        parameters = self.selection.parameters
        return parameters.validation is not None or parameters.propensity is not None

    @property
    def _named_sites(self) -> list[str]:
        return sorted(set(sites.named_sites(self.selection.parameters.subset)))

    @property
    def _presence_slots(self) -> int:
        """One counter for all sites of a project, or one for each if the study estimates effects of single sites."""
        names_sites = self.selection.has_site_term or self.selection.parameters.site_estimates
        validation = self.selection.parameters.validation
        leaves_sites_out = validation is not None and validation.method == LEAVE_SITE_OUT
        return MAX_SITES if names_sites or leaves_sites_out else 1

    def contribute(self, frame: Frame) -> dict[str, Any]:
        """Return a site's part of each sum."""
        # The dot in "ill ~ ." stands for the columns that have values, which may be fewer here than at other sites.
        required_here = {node.key for node in frame.selection.required}
        if empty := [node.text for node in self.selection.required if node.key not in required_here]:
            raise FormulaError(f"{empty[0]} is empty at some site, so the dot cannot stand for it; list the terms")
        variables = [frame.values[node.key] for node in self.selection.variables]
        counts = (self._counts(frame, node, levels) for node, levels in self.candidates.items())
        kinds = [(each.kind in ("Category", "Logical"), each.is_worded, each.kind == "Date") for each in variables]
        withholds_event_times = self.selection.formula.time is not None and not frame.consent.event_times
        withholds_quantiles = not frame.consent.quantiles
        sums = {
            "rows": [frame.offered, frame.eligible, len(frame)],
            "partial": float(frame.is_partial),
            "dependent": float(_has_dependent_rows(frame)),
            "gaps": [frame.missing, frame.undefined],
            "kinds": np.array(kinds, dtype=float).T,
            "levels": np.concatenate([np.zeros(0), *counts]),
            "codes": outcome_codes(frame),
            "words": [float(_is_common(frame, node, word)) for node, word in self.words],
            "refusals": [float(withholds_event_times), float(withholds_quantiles)],
        }
        if self._has_scores:
            sums["ungrouped"] = float(not frame.consent.score_groups)
        if self._named_sites:
            sums["named"] = [float(name in frame.columns[SITE].levels) for name in self._named_sites]
        if frame.consent.clearance:
            sums |= _cleared_flow(frame, frame.consent.clearance)
            sums["codes"], sums["powers"] = pooled_code_sums(frame)
            present = np.zeros(self._presence_slots)
            present[frame.client if len(present) > 1 else 0] = bool(len(frame))
            sums["present"] = present
        if self._client_slots:
            sums["by_client"] = float(len(frame) > 0) * (np.arange(self._client_slots) == frame.client)
        return sums

    def update(self, totals: Memory, weights: Mapping[int, int]) -> Memory:
        """Return what later rounds need to know; ``weights`` are not 0 for the clients that have analysed rows.

        A flag becomes 0 or 1, so that the stored state does not depend on how many sites have raised it.
        """
        for name, count in zip(self._named_sites, totals.get("named", ()), strict=True):
            if not count:
                raise FormulaError(f"the subset names the site {name!r}, which the job does not have; correct it")
        flags = {name: np.sign(total) for name, total in totals.items() if name in _FLAGS}
        if self._client_slots:
            weights = {client: int(totals["by_client"][client]) for client in weights}
        with_rows = [client for client, rows in weights.items() if rows]
        memory = {**totals, **flags, "clients": sorted(weights), "sites": sorted(with_rows)}
        memory["levels"] = np.maximum(totals["levels"], _BLINDED)
        if self.clearance:  # every weight is 1
            _offered, _eligible, analysed = totals["rows"]
            memory["codes"] = pooled_codes(memory["codes"], analysed, memory.pop("powers"))
            present = memory.pop("present")
            memory["site_count"] = present.sum()
            memory["sites"] = np.flatnonzero(present) if len(present) > 1 else sorted(weights)
        return memory

    def level_rows(self, memory: Memory) -> dict[str, dict[str, int]]:
        """Return the rows of each level that occurs, by the key of its variable."""
        counts = map(int, memory["levels"].tolist())  # the levels of all variables follow each other
        level_rows = {}
        for node, levels in self.candidates.items():
            rows = dict(zip(levels, islice(counts, len(levels)), strict=False))
            if self._may_have_numbers(node) and not any(rows.values()):
                continue
            level_rows[node.key] = _occurring(node, rows)
        return level_rows

    def lacks_groups(self, level_rows: Mapping[str, Mapping[str, int]]) -> bool:
        """Return whether a site has withheld the levels of ``by`` in the survey, or their rows in the census."""
        by = self.selection.by
        if by is None:
            return False
        if by not in self.candidates:
            return OTHER in (functions.levels(by, self._surveyed.get) or ())
        return _BLINDED in level_rows.get(by.key, {}).values()


def withholds_eligible(selection: Selection, clearance: Clearance | None) -> bool:
    """Return whether the rows outside the subset and the incomplete ones are counted only together."""
    return bool(clearance and selection.parameters.subset and withheld.ELIGIBLE in clearance.withheld)


def withheld_gaps(selection: Selection, clearance: Clearance | None) -> list[Node]:
    """Return the variables whose missing values no site counts."""
    if withholds_eligible(selection, clearance):  # with the analysed rows, they could add up to the eligible ones
        return list(selection.required)
    return [node for node in selection.required if clearance and withheld.gaps(node) in clearance.withheld]


def _cleared_flow(frame: Frame, clearance: Clearance) -> dict[str, Any]:
    """Return the counts of rows and gaps in a project. Undefined values are only flagged, since they may be few."""
    selection = frame.selection
    eligible = frame.offered if withholds_eligible(selection, clearance) else frame.eligible
    uncounted = withheld_gaps(selection, clearance)
    is_counted = [node not in uncounted for node in selection.required]
    gaps = np.array([frame.missing, np.sign(frame.undefined)]) * is_counted
    return {"rows": [frame.offered, eligible, len(frame)], "gaps": gaps}


def _has_dependent_rows(frame: Frame) -> bool:
    """Return whether a patient has several rows. In a pooled analysis, that must not depend on a site's few rows."""
    clearance = frame.consent.clearance
    if clearance and clearance.is_pooled:
        return has_repeats(frame.offered_patients)
    return has_repeats(patients_of(frame.offered_patients, frame.independent_rows))


def _analysed_keys(selection: Selection) -> set[str]:
    """Return the keys of the model's variables. All other variables are only described, or divide the descriptions."""
    return {node.key for node in selection.modelled}


def _level_counts(frame: Frame, node: Node, levels: Levels) -> Any:
    """Return the rows of each level, unless the variable is only described and has a rare one."""
    is_only_described = node.key not in _analysed_keys(frame.selection)
    if is_only_described and _withholds_levels(frame, node):
        return _in_place_of_counts(frame, node, len(levels))
    codes = frame.codes(node, levels) + 1  # a missing value, -1, becomes 0
    return np.bincount(codes, minlength=len(levels) + 1)[1:]


def _withholds_levels(frame: Frame, node: Node) -> bool:
    consent = frame.consent
    if consent.clearance or node == frame.selection.by:
        return consent.withholds(withheld.overall(node))
    return consent.min_cell > 1 and frame.has_rare_level(node)


def _in_place_of_counts(frame: Frame, node: Node, size: int) -> Any:
    """Return what a site sends for levels that it withholds."""
    consent = frame.consent
    others_count = consent.clearance is None
    if consent.is_masked and others_count:  # with zeros, the total could be the part of a single other site
        return -np.array([secrets.choice(_NOISE) for _ in range(size)], dtype=float)
    if node == frame.selection.by:  # the other sites' rows must not pass for the sizes of the groups
        return np.full(size, -float(_NOISE.start))
    return np.zeros(size)


def _occurring(node: Node, rows: dict[str, int]) -> dict[str, int]:
    """Keep the levels that have rows."""
    if functions.source_column(node) and rows.keys() >= {NO, YES}:
        rows = _with_letters_as_answers(rows)
    return {level: count for level, count in rows.items() if count}


def _with_letters_as_answers(rows: dict[str, int]) -> dict[str, int]:
    """Count the level N as "no" and Y as "yes", if that answer has no rows itself. So "no" stays the first level.

    A site whose column has N but no Y does not recognise it as yes and no, and reports the level N in the survey.
    The other sites then count their "no" under that letter too.
    """
    empty_answers = [answer for answer in (NO, YES) if not rows[answer]]
    joined: dict[str, int] = {}
    for level, count in rows.items():
        key = key_among(level, empty_answers)
        joined[key] = joined.get(key, 0) + count
    return joined


def _check_position(node: Node, subset: Node | None) -> None:
    """Refuse ``relevel(x, ref = 2)`` if the subset reads x.

    R counts the levels before it takes the subset, but the survey has only those within it.
    """
    if subset and node.is_call("relevel") and functions.source_column(node) in subset.columns:
        reference, *_ = functions.literals(functions.bound(node)["ref"])
        if not isinstance(reference, str):
            raise FormulaError(f"{node.text}: ref is a position, which the subset may move; name the level in quotes")


def _compared_words(node: Node) -> Iterator[tuple[Node, str]]:
    """Yield the expression and the word of ``arm == "a"``, or each such pair of ``arm %in% c("a", "b")``."""
    if node.is_call("==", "!="):
        for tested, stated in (node.arguments, node.arguments[::-1]):
            if stated.kind == "Text":
                yield tested, stated.name
    elif node.is_call("%in%"):
        tested, stated, *_ = node.arguments
        if not stated.columns and stated.kind != "Constant":
            yield from ((tested, literal.name) for literal in stated.walk() if literal.kind == "Text")


def _is_common(frame: Frame, node: Node, word: str) -> bool:
    """Return whether enough patients have a value that the site may confirm it. A date always passes."""
    values = evaluate(node, frame.columns)
    if values.kind == "Date":
        return True
    has_word = values.positions(node, [word]) == 0  # any other value has no position in this list
    return count_patients(has_word, frame.offered_patients) >= frame.consent.min_cell
