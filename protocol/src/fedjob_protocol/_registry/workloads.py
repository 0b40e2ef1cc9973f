"""Find the workload of a job, and load its parts. This is the only way from a program into `fedjob_workloads`.

A workload is a kind of job with a folder of its own. A part is one file of that folder, such as ``rules.py``, with an
object named like it in capitals: ``RULES``. The program that loads a part defines its base class, whose methods serve
the jobs that belong to no workload. The engine runs those without `fedjob_workloads`, and refuses the others.
"""

from collections.abc import Iterable
from functools import cache
from importlib.util import find_spec
from pkgutil import resolve_name
from typing import Literal, TypeVar

from fedjob_protocol._registry.builtin import (
    BUILT_IN,
    WORKLOAD_OF_ALGORITHM,
    WORKLOAD_OF_DATA,
    WORKLOAD_OF_MODEL,
    WORKLOAD_PARTS,
)
from fedjob_protocol._tables.summary import TABLE

PartName = Literal[
    "rules",
    "status",
    "statistics",
    "analyses",
    "draft",
    "commands",
    "policy",
    "trainer",
    "files",
    "columns",
    "guard",
    "offer",
    "cohorts",
    "report",
    "predict",
    "export",
    "site_export",
]
Part = TypeVar("Part")


class MissingWorkloadError(LookupError):
    """A job or a command needs a workload whose code is not installed."""

    def __init__(self, workload: str) -> None:
        super().__init__(f"this installation lacks the code for {workload}; install fedjob with its workloads")


@cache
def is_installed(workload: str) -> bool:
    """Return whether this installation has the folder of a workload, and that of tables, on which all others build."""
    return all(find_spec(f"fedjob_workloads{folder}") for folder in ("", "._tables", f"._{workload}"))


def workloads_of(model: str | None, algorithm: str | None) -> list[str]:
    """Return the workloads that own a job's model and its algorithm. A valid job has at most one.

    Pass ``None`` as the model of a custom trainer, which may have any name.
    """
    owners = [WORKLOAD_OF_MODEL.get(model or ""), WORKLOAD_OF_ALGORITHM.get(algorithm or "")]
    return [owner for owner in dict.fromkeys(owners) if owner is not None]


def load_part(workload: str, name: PartName, base: type[Part]) -> Part | None:
    """Import one part of a workload, or return ``None`` if it has none; raise `MissingWorkloadError`."""
    if not is_installed(workload):
        raise MissingWorkloadError(workload)
    reference = WORKLOAD_PARTS[workload].get(name)
    if reference is None:
        return None
    part = resolve_name(reference)
    if not isinstance(part, base):
        raise TypeError(f"{reference} is not an instance of {base.__name__}")
    return part


def part_of_job(
    name: PartName, base: type[Part], model: str | None, algorithm: str | None, data: str | None = None
) -> Part:
    """Import a part of the workload of a job's model or algorithm, or else of its data set.

    If there is none, return the defaults of ``base``.
    """
    of_data = [WORKLOAD_OF_DATA[data]] if data is not None and data in WORKLOAD_OF_DATA else []
    for workload in workloads_of(model, algorithm) + of_data:
        part = load_part(workload, name, base)
        if part is not None:
            return part
    return base()


def part_of_tables(name: PartName, base: type[Part]) -> Part:
    """Import a part of the workload of tables, or return the defaults of ``base`` if that is not installed.

    This is for programs that cannot tell a job's data set, since a custom trainer or a site's policy may choose it.
    """
    return part_of_job(name, base, None, None, TABLE) if is_installed(WORKLOAD_OF_DATA[TABLE]) else base()


def require_built_in(name: str) -> None:
    """Raise `MissingWorkloadError` if a built-in strategy, model or data set belongs to a workload that is missing."""
    _parameters, implementation = BUILT_IN[name]
    package, folder, *_ = implementation.split(".")
    workload = folder.removeprefix("_")
    if package == "fedjob_workloads" and not is_installed(workload):
        raise MissingWorkloadError(workload)


def all_parts(name: PartName, base: type[Part]) -> list[Part]:
    """Import a part of every installed workload that has it, for a question that is not about one job."""
    parts = [load_part(workload, name, base) for workload in filter(is_installed, WORKLOAD_PARTS)]
    return [part for part in parts if part is not None]


def modules_of_job(names: Iterable[PartName], algorithm: str) -> list[str]:
    """Return the modules of a workload's algorithm and of some of its parts, so that they can be imported early."""
    if algorithm not in WORKLOAD_OF_ALGORITHM:
        return []
    parts = WORKLOAD_PARTS[WORKLOAD_OF_ALGORITHM[algorithm]]
    _parameters, implementation = BUILT_IN[algorithm]
    references = [implementation, *(parts[name] for name in names if name in parts)]
    return [reference.partition(":")[0] for reference in references]


def modules_of_part(name: PartName) -> list[str]:
    """Return the modules that `all_parts` imports."""
    installed = [parts for workload, parts in WORKLOAD_PARTS.items() if is_installed(workload)]
    return [parts[name].partition(":")[0] for parts in installed if name in parts]
