"""The way in which a method adds its results to a study's report.

A method has one file in the folder `topics`, with an object ``TOPIC``. It turns the stored result of one model into a
`Passage`, which is plain data. The web page, figures, printed text, CSV, JSON and the attributes of `fedjob.Report` all
follow from that, also within a plan of several models::

    class Mean(Answer):
        group: str
        estimate: float

    MEANS = RecordList("means", Mean, "With `effect`: a record for the mean of each arm.", keys=("group",))

    def _write(words: Wording, report: Paper) -> Passage | None:
        if words.result.means is None:
            return None
        means = [Mean(...), ...]
        return Passage(records={MEANS: means}, exhibits=[TextTable(...)], methods=["Means were ..."])

    TOPIC = Topic(place=Place.EFFECTS, lists=(MEANS,), write=_write)

``words`` has the true result, the settings and the names; ``report`` has Table 1 and the coefficients as readers see
them. Every format shows all of a passage, so it must hide counts below ``report.min_cell``, and those that Table 1
hides. Records name variables and values as the files do; exhibits and sentences use `Names.title` and `Names.value`.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Literal, TypeAlias

from fedjob_protocol.wire import Answer
from fedjob_workloads._studies.paper.document import Paper, Place
from fedjob_workloads._studies.paper.exhibits import Exhibit
from fedjob_workloads._studies.paper.wording import Wording

Subject: TypeAlias = Literal["fit", "errors", "curves"]
"""The subject of a usual sentence of the Methods that a method may have to replace."""


@dataclass(frozen=True, slots=True)
class RecordList:
    """An attribute of `fedjob.Report`. In camel case, its name is also a key of the JSON and a section of the CSV."""

    name: str
    record: type[Answer] | None
    """The class of the records, whose fields' docstrings document them; ``None`` for dictionaries with any keys."""
    description: str
    """The attribute's entry in the reference."""
    keys: tuple[str, ...] = ()
    """The fields that tell the records apart. In CSV, the first is the name, and the others are the level."""
    aliased: tuple[str, ...] = ()
    """The fields that Python's records also have under their names in JSON."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Passage:
    """A method's share of the report of one model."""

    records: Mapping[RecordList, Sequence[Answer | Mapping[str, Any]]] = field(default_factory=dict)
    exhibits: Sequence[Exhibit] = ()
    methods: Sequence[str] = ()
    """Sentences for the Methods. Each must stand alone, since a plan states it once for all models that have it."""
    rewording: Mapping[Subject, str] = field(default_factory=dict)
    """Sentences in place of usual ones that would be untrue. An empty one removes the usual one."""
    caveats: Sequence[str] = ()
    """Sentences below the table of coefficients."""
    warnings: Sequence[str] = ()
    notes: Sequence[str] = ()
    fields: Mapping[str, Any] = field(default_factory=dict)
    """Fields of the report to replace, such as ``title``. A new name adds a key to the JSON, and needs plain JSON."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Topic:
    """A method, as the report knows it."""

    place: Place
    lists: tuple[RecordList, ...] = ()
    write: Callable[[Wording, Paper], Passage | None] | None = None
    """Return the passage, or ``None`` if the study does not use the method."""
