"""The options from which a manifest for tables, images or texts is drafted, and a draft from files."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from fedjob._local.locations import Location
from fedjob_protocol._tables.summary import TABLE
from fedjob_workloads._tables.schemas.rehearsal import Rehearsal


@dataclass(frozen=True, slots=True, kw_only=True)
class TablesRequest:
    """The options for a job on tables."""

    tables: Sequence[Location]
    """One file for each site; none for a federation."""
    site_names: Sequence[str] = ()
    """The name of each file's client group. By default, the files give the names."""
    parameters: Mapping[str, Any]
    """The parameters of the data set, such as ``label``."""
    folder: Path
    """The absolute folder of the manifest."""
    model: str | None = None
    clients: int | None = None
    """The number of clients among which a single table is divided."""
    privacy: Mapping[str, Any] | None = None
    overrides: Sequence[str] = ()
    study: Mapping[str, Any] = field(default_factory=dict)
    """The value of ``--formula``, and those of the options that need it."""
    sites: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    """Further parameters of the data set, by the name of a client group or of its file."""
    data: str = TABLE
    """The name of the data set."""
    external: Mapping[str, Any] | None = None
    """For a federation: the field ``external`` of the only client group."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ExamplesRequest:
    """The options for a job on images or texts that this machine can read."""

    data: str
    """The name of the data set: ``images`` or ``texts``."""
    paths: Sequence[Location]
    """One file or folder for each site."""
    base: str
    """The pretrained model: a folder, ``NAME`` or ``NAME@REVISION``."""
    folder: Path
    """The absolute folder of the manifest."""
    name: str = "job"
    parameters: Mapping[str, Any] = field(default_factory=dict)
    """The parameters of the data set, such as ``label``."""
    lora: bool = False
    clients: int | None = None
    """The number of clients among which a single path is divided."""
    privacy: Mapping[str, Any] | None = None
    overrides: Sequence[str] = ()


@dataclass(frozen=True, slots=True, kw_only=True)
class OfferedExamplesRequest:
    """The options for a job on the images or texts that a federation's sites offer."""

    base: str
    """The pretrained model: ``NAME`` or ``NAME@REVISION``. With ``=FOLDER``, that copy replaces a download."""
    name: str = "study"
    lora: bool = False
    privacy: Mapping[str, Any] | None = None
    overrides: Sequence[str] = ()


@dataclass(frozen=True, slots=True)
class Draft:
    """A manifest that was drafted from files. It runs unless the survey in `rehearsal` has errors."""

    document: dict[str, Any]
    rehearsal: Rehearsal
    notes: tuple[str, ...]
    is_private: bool
    """True with secure aggregation or differential privacy."""
