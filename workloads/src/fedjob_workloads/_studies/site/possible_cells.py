"""Tell a combination of conditions that no row has from one that no row could have.

A strict site refuses a study whose conditions meet in no row, since that may be a guess at one patient. But with
``relapse == 1``, the condition ``relapse == 1 | died == 1`` always holds. One of their combinations, or *cells*, is
empty at any site, and so answers no guess. To find the possible cells, the conditions are evaluated on synthetic rows
with every combination of their inputs.

The `Sample` has the site's rows. An input's *domain* is the values that the synthetic rows give it. No domain lists a
rare value, so that the answer confirms no guess.
"""

import math
from collections.abc import Sequence
from dataclasses import replace
from typing import Final

import numpy as np

from fedjob_protocol._formula.functions import COMPARISONS, unwrapped
from fedjob_protocol._formula.tree import Node, column
from fedjob_workloads._studies.design.values import Values
from fedjob_workloads._studies.site.sample import Sample

MAX_COMBINATIONS: Final = 100_000
_TESTS: Final = (*COMPARISONS, "%in%", "is.na")


def has_all_possible_cells(factors: Sequence[Node], sample: Sample) -> bool:
    """Return whether the rows have every combination of values that some expressions allow; false if in doubt."""
    inputs = _Inputs(sample)
    expressions = [inputs.rewritten(factor) for factor in factors]
    sizes = [len(values.data) for values in inputs.domains.values()]
    if not inputs.are_complete or math.prod(sizes) > MAX_COMBINATIONS:
        return False
    positions = np.indices(sizes).reshape(len(sizes), -1)  # (inputs, combinations)
    columns = {key: values.of(rows) for (key, values), rows in zip(inputs.domains.items(), positions, strict=True)}
    possible_cells = _cells(expressions, Sample(columns, min_cell=1))
    return possible_cells <= _cells(factors, sample)


def _cells(factors: Sequence[Node], sample: Sample) -> set[tuple[float, ...]]:
    rows = np.column_stack([sample.values(factor).data for factor in factors])
    complete = rows[~np.isnan(rows).any(axis=1)]
    return set(map(tuple, np.unique(complete, axis=0).tolist()))


class _Inputs:
    """Collects the values that the inputs of some expressions can have. None of them is a rare value of the site."""

    def __init__(self, sample: Sample) -> None:
        self._sample = sample
        self._stand_ins: dict[str, str] = {}
        """For each test on rare values, the name of the synthetic column of true and false that replaces it."""
        self.domains: dict[str, Values] = {}
        self.are_complete = True
        """False if a column with rare values is used outside any test, so that it can get no domain."""

    def rewritten(self, node: Node) -> Node:
        """Return an expression that reads only the columns in `domains`."""
        if not any(self._sample.has_rare_values(column(key)) for key in node.columns):
            for key in node.columns:
                values = self._sample.columns[key]
                self.domains[key] = replace(values, data=np.unique(values.data))
            return node
        if node.kind == "Column":
            self.are_complete = False
            return node
        if self._is_threshold(node):
            self._add_threshold(node)
            return node
        has_inner_test = any(part.is_call(*_TESTS) for argument in node.arguments for part in argument.walk())
        if node.is_call(*_TESTS) and not has_inner_test:  # it may hold or not, whatever the other conditions say
            name = self._stand_ins.setdefault(node.key, f"(test {len(self._stand_ins)})")
            stand_in = column(name)
            (key,) = stand_in.columns
            self.domains[key] = Values(np.array([0.0, 1.0]), "Logical")
            return stand_in
        return node.with_arguments(map(self.rewritten, node.arguments))

    def _is_threshold(self, node: Node) -> bool:
        kinds = sorted(unwrapped(argument).kind for argument in node.arguments)
        if not node.is_call(*COMPARISONS) or kinds != ["Column", "Number"]:
            return False
        (key,) = node.columns
        return self._sample.columns[key].kind == "Number"

    def _add_threshold(self, comparison: Node) -> None:
        """For ``age > 60``, add three values to the domain of age: just below 60, 60 itself, and just above."""
        (key,) = comparison.columns
        (threshold,) = (part.number for part in comparison.walk() if part.kind == "Number")
        around = [math.nextafter(threshold, -math.inf), threshold, math.nextafter(threshold, math.inf)]
        earlier = self.domains[key].data if key in self.domains else np.zeros(0)
        self.domains[key] = Values(np.union1d(earlier, around))
