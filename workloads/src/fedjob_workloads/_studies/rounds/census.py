"""The first round of a study: the flow of rows, the levels that occur, and the codes of the outcome."""

from collections.abc import Iterator, Mapping
from functools import cached_property
from itertools import accumulate
from typing import Any

import numpy as np

from fedjob_protocol._formula import functions
from fedjob_protocol._formula.functions import Levels
from fedjob_protocol._formula.tree import FormulaError, Node
from fedjob_protocol._schemas.study_parameters import Selection
from fedjob_protocol._tables.keys import key_among
from fedjob_protocol._tables.patients import (
    count_patients,
)
from fedjob_protocol._tables.preparation import OTHER, Preparation
from fedjob_protocol._tables.summary import NO, YES
from fedjob_protocol.algorithms import Sum
from fedjob_workloads._studies.design.evaluation import evaluate
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.outcome import OUTCOME_CODES, outcome_codes
from fedjob_workloads._studies.rounds.task import Memory


class Census:
    """Counts what the design needs. Unlike a task, it also hears the sites that have no row left."""

    def __init__(self, selection: Selection, preparation: Preparation) -> None:
        self.selection = selection
        self._surveyed = {feature.key: feature.levels for feature in preparation.features}

    @cached_property
    def candidates(self) -> dict[Node, Levels]:
        """The levels that variables can have, from the formula and the survey."""
        selection, candidates = self.selection, {}
        needed = {node.key for node in (*selection.formula.variables, selection.by) if node}
        for node in selection.variables:
            _check_position(node, selection.parameters.subset)
            levels = functions.levels(node, self._surveyed.get)
            if levels and OTHER in levels and node.key in needed:
                remedy = "list all its values, as in factor(x, levels = c(…)), or join them with recode"
                raise FormulaError(f"{node.text} has values that are too rare at every site to be named; {remedy}")
            if levels is not None and OTHER not in levels:
                candidates[node] = levels
        return candidates

    @cached_property
    def words(self) -> list[tuple[Node, str]]:
        """Each word that an expression is compared with. One that no site has is likely misspelt."""
        trees = filter(None, (self.selection.parameters.formula, self.selection.parameters.subset))
        pairs = (pair for tree in trees for node in tree.walk() for pair in _compared_words(node))
        return [pair for pair in dict.fromkeys(pairs) if pair[0].columns]

    def ask(self) -> dict[str, Sum]:
        """Return the sums."""
        required, variables = len(self.selection.required), len(self.selection.variables)
        return {
            "rows": Sum(3, about="the numbers of rows in the file, in the subset, and without gaps"),
            "partial": Sum(about="whether some rows of the file are held out"),
            "gaps": Sum((2, required), about="for each variable, the rows in which it is missing or undefined"),
            "kinds": Sum((3, variables), about="whether each variable has categories, yes and no, or dates"),
            "levels": Sum(sum(map(len, self.candidates.values())), about="the rows of each category"),
            "codes": Sum(len(OUTCOME_CODES), about="whether the outcome is coded by 0, 1 and 2, and is a count"),
            "words": Sum(len(self.words), about="whether each word in the formula and the subset is a common value"),
            "refusals": Sum(2, about="whether the policy withholds event times, and quantiles"),
        }

    def contribute(self, frame: Frame) -> dict[str, Any]:
        """Return a site's part of them."""
        own = {node.key for node in frame.selection.required}
        if empty := [node.text for node in self.selection.required if node.key not in own]:
            raise FormulaError(f"{empty[0]} is empty at some site, so the dot cannot stand for it; list the terms")
        values = [frame.values[node.key] for node in self.selection.variables]
        counts = (_level_counts(frame, node, levels) for node, levels in self.candidates.items())
        kinds = [(each.kind in ("Category", "Logical"), each.is_worded, each.kind == "Date") for each in values]
        return {
            "rows": [frame.offered, frame.eligible, len(frame)],
            "partial": float(frame.is_partial),
            "gaps": [frame.missing, frame.undefined],
            "kinds": np.array(kinds, dtype=float).T,
            "levels": np.concatenate([np.zeros(0), *counts]),
            "codes": outcome_codes(frame),
            "words": [float(_is_common(frame, node, word)) for node, word in self.words],
            "refusals": [
                float(self.selection.formula.time is not None and not frame.consent.event_times),
                float(not frame.consent.quantiles),
            ],
        }

    def update(self, totals: Memory, weights: Mapping[int, int]) -> Memory:
        """Keep of the flags only whether a site has raised them, so that the digest does not count sites."""
        flags = {name: np.sign(totals[name]) for name in ("partial", "kinds", "codes", "words", "refusals")}
        return {**totals, **flags, "clients": sorted(weights), "sites": sorted(at for at in weights if weights[at])}

    def level_rows(self, memory: Memory) -> dict[str, dict[str, int]]:
        """Return the rows of each level that occurs, by the key of its variable."""
        begins, counts = accumulate(map(len, self.candidates.values()), initial=0), memory["levels"].tolist()
        return {
            node.key: _occurring(node, dict(zip(levels, map(int, counts[begin:]), strict=False)))
            for (node, levels), begin in zip(self.candidates.items(), begins, strict=False)
        }


def _level_counts(frame: Frame, node: Node, levels: Levels) -> Any:
    """Return the rows of each level. A column that is only described counts as empty if it has a rare one."""
    least = frame.consent.min_cell
    is_analysed = node.key in {each.key for each in (*frame.selection.formula.variables, frame.selection.by) if each}
    if is_analysed or least == 1 or not frame.has_rare_level(node):
        return np.bincount(frame.codes(node, levels) + 1, minlength=len(levels) + 1)[1:]
    return np.zeros(len(levels))


def _occurring(node: Node, rows: dict[str, int]) -> dict[str, int]:
    """A site with N but no Y keeps its letter, and the others count their no under it. No must stay before yes."""
    if functions.source_column(node) and rows.keys() >= {NO, YES}:
        moved, counted, rows = [answer for answer in (NO, YES) if not rows[answer]], rows, {}
        for level, count in counted.items():
            key = key_among(level, moved)
            rows[key] = rows.get(key, 0) + count
    return {level: count for level, count in rows.items() if count}


def _check_position(node: Node, subset: Node | None) -> None:
    """R counts the levels before it takes the subset, but the survey has only those within it."""
    if subset and node.is_call("relevel") and functions.source_column(node) in subset.columns:
        reference, *_ = functions.literals(functions.bound(node)["ref"])
        if not isinstance(reference, str):
            raise FormulaError(f"{node.text}: ref is a position, which the subset may move; name the level in quotes")


def _compared_words(node: Node) -> Iterator[tuple[Node, str]]:
    if node.is_call("==", "!="):
        for one, other in (node.arguments, node.arguments[::-1]):
            if other.kind == "Text":
                yield one, other.name
    elif node.is_call("%in%") and not node.arguments[1].columns and node.arguments[1].kind != "Constant":
        yield from ((node.arguments[0], each.name) for each in node.arguments[1].walk() if each.kind == "Text")


def _is_common(frame: Frame, node: Node, word: str) -> bool:
    values = evaluate(node, frame.columns)
    if values.kind == "Date":
        return True
    return count_patients(values.positions(node, [word]) == 0, frame.offered_patients) >= frame.consent.min_cell
