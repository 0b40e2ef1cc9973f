"""Tell how each row's follow-up ends: censored, by the studied event, or by a *competing* one that rules it out.

With ``positive="relapse"`` and ``competing="death"``, the outcomes alive, relapse and death have the *causes* 0, 1 and
2. As in ``positive``, several values in ``competing`` count as one cause. The *view* has the levels of all sites, and
a *frame* has one site's analysed rows.
"""

from dataclasses import replace
from typing import Any, Final

import numpy as np

from fedjob_protocol._tables.keys import value_key
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.outcome import Outcome, listed_keys
from fedjob_workloads._studies.rounds.view import View
from fedjob_workloads._tables.formula.tree import FormulaError

CENSORED: Final = 0
EVENT: Final = 1
COMPETING: Final = 2
CAUSES: Final = 3


def competing_outcome(view: View) -> Outcome:
    """Return the outcome whose event is the competing one; raise `FormulaError` for a value that no model has.

    In a subgroup without that event, its `Outcome.events` are none of its levels.
    """
    outcome = view.outcome
    keys = listed_keys(view.selection, "competing", outcome.levels, view.plan_outcome)
    for key, value in zip(keys, view.parameters.competing, strict=True):
        if key in map(value_key, outcome.events):  # in two spellings, such as Y and yes
            raise FormulaError(f"positive and competing both list {value!r}; remove it from one of them")
    occurring = tuple(level for level in outcome.levels if value_key(level) in keys)
    return replace(outcome, events=occurring or tuple(dict.fromkeys(keys)))


def causes_of(view: View, frame: Frame) -> Any:
    """Return each row's cause."""
    causes = EVENT * view.outcome.values(frame)
    if view.parameters.competing:
        causes += COMPETING * competing_outcome(view).values(frame)
    return causes.astype(np.int64)
