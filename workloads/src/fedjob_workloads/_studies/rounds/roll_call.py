"""The *roll call*, round 1 of a plan with several models: count the sites that have rows for each.

Masks hide a site only among others that have rows. The engine ensures that for the job, but one model's subgroup may
lie at a single site. Such a model ends here, before its census. A project needs no roll call, since its rules have
counted the patients of each model without each site.
"""

from collections.abc import Collection, Iterable
from typing import Any, Final

from fedjob_protocol.algorithms import AlgorithmError
from fedjob_workloads._studies.consent import sent
from fedjob_workloads._studies.consent.sum_kinds import StudySum
from fedjob_workloads._studies.design.model_frame import Frame
from fedjob_workloads._studies.rounds.task import Memory

ROLL_CALL: Final = "roll-call"
"""The name of its memory."""


def ask(models: int) -> dict[str, StudySum]:
    """Return the names, shapes and descriptions of the sums."""
    return {
        "sites": sent.flags.sum(models, about="for each model, whether the site has any analysed row"),
        "needed": sent.flags.sum(about="the number of sites that the job's secure aggregation needs"),
    }


def contribute(frames: Iterable[Frame], min_parties: int) -> dict[str, Any]:
    """Return a site's part. It states ``min_parties``, since an algorithm does not see the job's privacy settings."""
    return {"sites": [float(len(frame) > 0) for frame in frames], "needed": float(min_parties)}


def update(totals: Memory, clients: Collection[int]) -> Memory:
    """Return the memory. It is the same with and without masks, unless these rule out a model."""
    sites = totals["sites"]
    needed = totals["needed"] / len(clients)
    return {"exposed": (sites > 0) & (sites < needed), "slots": max(clients) + 1}


def check(memory: Memory, position: int) -> None:
    """Raise `AlgorithmError` if masks would not hide the sites of the model at a position."""
    if memory and memory["exposed"][position]:
        problem = "fewer sites have complete rows in its subset than secure aggregation needs"
        raise AlgorithmError(f"{problem}; widen the subset, or add sites")
