"""The class `Records`, in which the Python API returns rounds, predictions and other tables, without pandas."""

from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, Generic, TypeVar

from typing_extensions import override

from fedjob._api.display import bullets, cell_text, shortened_rows, table
from fedjob._errors import UsageError
from fedjob_protocol._storage.text_table import aligned
from fedjob_protocol.aggregator_api import RoundRecord
from fedjob_protocol.wire import printable

if TYPE_CHECKING:
    import pandas as pd

Details = TypeVar("Details")


class Records(list[dict[str, Any]], Generic[Details]):
    """A list of dictionaries that shows as a table."""

    details: Details
    """The whole result, as the command prints it with `-o json`."""
    notes: tuple[str, ...]
    """Guesses, warnings and errors, shown below the table."""

    def __init__(
        self, rows: Iterable[dict[str, Any]], details: Details, notes: Iterable[str] = (), index: Any = None
    ) -> None:
        super().__init__(rows)
        self.details = details
        self.notes = tuple(notes)
        self._index = index

    @property
    def columns(self) -> list[str]:
        """The keys of all records."""
        fullest: dict[str, Any] = max(self, key=len, default={})  # it comes first, and so sets the order
        return list(dict.fromkeys(name for row in (fullest, *self) for name in row))

    def to_pandas(self) -> "pd.DataFrame":
        """Return a DataFrame; for predictions, with the index of their inputs. Needs pandas."""
        try:
            import pandas as pd  # noqa: PLC0415 - optional
        except ImportError:
            raise UsageError("to_pandas needs pandas, which is not installed: pip install pandas") from None
        return pd.DataFrame(list(self), columns=self.columns, index=self._index)

    @override
    def __repr__(self) -> str:
        columns = self.columns
        rows = [
            [*map(cell_text, columns)],
            *([cell_text(row.get(name)) for name in columns] for row in shortened_rows(self)),
        ]
        lines = aligned(rows) if self else ["no records"]
        return "\n".join([*lines, *map(printable, self.notes)])

    def _repr_html_(self) -> str:
        return table(self.columns, self) + bullets(self.notes)


def round_row(record: RoundRecord, *, has_examples: bool) -> dict[str, Any]:
    """Return the record of a round. A metric with the name of another column gets the prefix ``metrics/``."""
    columns: dict[str, Any] = {
        "updates": len(record.contributors),
        "examples": record.examples if has_examples else None,
        "refused": len(record.refused),
        "failed": len(record.failed),
        "seconds": record.duration_seconds,
    }
    if record.spending:
        columns["epsilon"] = record.spending.epsilon
    if record.seal:  # identifies the parties of a round under secure aggregation
        columns["seal"] = record.seal
    columns["digest"] = record.digest
    metrics = sorted((record.metrics or {}).items())
    named = {f"metrics/{name}" if name in {"round", *columns} else name: value for name, value in metrics}
    return {"round": record.round, **named, **columns}
