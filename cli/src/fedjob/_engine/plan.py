"""The options of a run on this machine."""

from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING

from fedjob._local.code import Code
from fedjob._local.folder import RUNS

if TYPE_CHECKING:
    from fedjob._engine.federation import HubLink


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """Options of a run. The command line and the API make one."""

    home: Path
    """Start of relative data paths, and working folder of the programs; absolute."""
    code: Code
    folder: Path | None = None
    """Folder of the run. Default: a new one below `runs`."""
    runs: Path = RUNS
    resume: bool = False
    retries: bool = True
    """If false, a failed run is not retried on resuming, and only reports its failure to its hub."""
    events: Path | None = None
    """Parent folder of TensorBoard event files."""
    mlflow: str | None = None
    opens_page: bool = False
    """If true, the page of the run is opened in the user's browser."""
    listen: tuple[str, int] | None = None
    """Address of the aggregator. Default: a free port of 127.0.0.1."""
    environment: Mapping[str, str]
    """The environment of the clients and aggregators."""
    include: tuple[str, ...] = ()
    """Patterns of further files for the sites of a federation."""
    sends_code: bool | None = None
    """If true, a federation's sites get the user's classes. By default, they do unless all of them have these."""
    link: "HubLink | None" = None
    """The link to the hub of the job's federation; `checked` adds it."""
