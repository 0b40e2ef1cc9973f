"""Tell how each row's follow-up ends: censored, by the studied event, or by a *competing* one that rules it out.

With ``positive="relapse"`` and ``competing="death"``, the outcomes alive, relapse and death have the *causes* 0, 1 and
2. As in ``positive``, several values in ``competing`` count as one cause. The *view* has the levels of all sites, and
a *frame* has one site's analysed rows.
"""

from dataclasses import replace
from typing import Any, Final

import numpy as np

from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._formula.tree import FormulaError
from fedjob_protocol._tables.keys import key_among, value_key
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.design.outcome import Outcome
from fedjob_workloads._studies.rounds.view import View

CENSORED: Final = 0
EVENT: Final = 1
COMPETING: Final = 2
CAUSES: Final = 3


def competing_outcome(view: View) -> Outcome:
    """Return the outcome whose event is the competing one; raise `FormulaError` for a value that no row has."""
    outcome = view.outcome
    by_key = {value_key(level): level for level in outcome.levels}
    listed = set()
    for value in view.parameters.competing:
        level = by_key.get(key_among(value_key(value), by_key))
        if level is None:
            problem = f"the outcome {outcome.variable.text} has the values {shortened(outcome.levels, 8)}"
            raise FormulaError(f"{problem}, but competing lists {value!r}; correct it")
        if level in outcome.events:  # in two spellings, such as Y and yes
            raise FormulaError(f"positive and competing both list {value!r}; remove it from one of them")
        listed.add(level)
    return replace(outcome, events=tuple(level for level in outcome.levels if level in listed))


def causes_of(view: View, frame: Frame) -> Any:
    """Return each row's cause."""
    causes = EVENT * view.outcome.values(frame)
    if view.parameters.competing:
        causes += COMPETING * competing_outcome(view).values(frame)
    return causes.astype(np.int64)
