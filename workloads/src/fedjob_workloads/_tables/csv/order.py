"""Put the features of the data set ``csv`` into the order of the job's model.

The files of two sites may have the same columns in another order, and averaging their weights would then mix up the
features. So each client reports its column names to the operator, and each task names the order to use. Names are
compared by their keys. A site may report only hashes of them.
"""

from collections.abc import Sequence
from dataclasses import dataclass, field, replace

from fedjob_client.data.dataset import Dataset, Split
from fedjob_client.errors import DataError
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._tables.csv_columns import MAX_NAME_BYTES, MAX_NAMES, MAX_NOTES, CsvColumns, hashed, places_of
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol._tables.summary import Outcome
from fedjob_protocol.config import ClientConfig, Role
from fedjob_workloads._tables.reading.header import NUMERAL
from fedjob_workloads._tables.reading.reader import load_libraries


def keys_of(names: Sequence[str] | None) -> tuple[str, ...]:
    """Return the keys of some names. Letter case counts only where it tells two apart."""
    keys = tuple(map(name_key, names or ()))
    return keys if len(set(keys)) == len(keys) else tuple(names or ())


def arranged(split: Split, wanted: Sequence[str]) -> Split:
    """Return examples with their features in the wanted order, if they have just these names."""
    names = split.names or ()
    places = places_of(wanted, keys_of(names)) if len(wanted) == len(names) else None
    if places is None or places == sorted(places):
        return split
    return replace(split, x=split.x.take(places, axis=1), names=tuple(names[place] for place in places))


@dataclass(slots=True, kw_only=True, eq=False)
class ColumnOrder:
    """The columns of a client's file, and the order that its job asks for. It outlives a trainer."""

    wanted: tuple[str, ...] = ()
    """The keys in the job's order; empty until the job names one."""
    found: CsvColumns = field(default_factory=CsvColumns)
    """The columns in the file's order."""
    counts_classes: bool = False
    is_label_named: bool = False
    refuses_parted: bool = False
    """False with differential privacy, where no row may decide on a refusal."""

    def arrange(self, dataset: Dataset) -> Dataset:
        """Return a data set in the wanted order, and note its columns; raise `DataError` for a repeated patient."""
        split = dataset.loaded
        if split is not None and split.heading is not None:
            if self.refuses_parted and (name := split.heading.parted):
                problem = f"column {name!r} repeats, so patients would be both trained on and held out"
                raise DataError(f"data: {problem}; name it in data.parameters.group, or name held-out rows in testPath")
            names = keys_of(split.names)
            label = split.heading.label
            if label and name_key(label) not in names:  # otherwise only its spelling tells it from a feature
                label = name_key(label)
            self.found = CsvColumns(
                count=split.x.shape[1],
                names=_compact(names),
                label=label,
                is_label_named=self.is_label_named,
                classes=dataset.num_classes if self.counts_classes else None,
                notes=split.heading.notes[:MAX_NOTES],
            )
        wanted = self.wanted
        if not wanted:
            return dataset
        return dataset.changed(lambda split: arranged(split, wanted))

    @property
    def model(self) -> CsvColumns:
        """The client's columns in the order of the model."""
        names = self.found.names
        places = places_of(self.wanted, names) if len(self.wanted) == len(names) else None
        if not places:
            return self.found
        return self.found.model_copy(update={"names": tuple(names[place] for place in places)})

    def adopt(self, wanted: tuple[str, ...]) -> bool:
        """Take the order of a task; return whether examples that were read have another."""
        before = self.model
        self.wanted = wanted
        return self.model != before

    def told(self, *, hides_names: bool) -> CsvColumns:
        """Return what the operator learns."""
        columns = self.found
        if all(map(NUMERAL.fullmatch, columns.names)):  # a header of numbers could be a patient's row
            columns = columns.model_copy(update={"names": (), "label": None})
        hashes = {
            "names": tuple(map(hashed, columns.names)),
            "label": columns.label and hashed(columns.label),
            "notes": (),
        }
        return columns.model_copy(update=hashes) if hides_names else columns


def column_order(config: ClientConfig) -> ColumnOrder | None:
    """Return the order that a client starts with; ``None`` unless it has ``csv`` data or serves a model of them."""
    if config.data.name != "csv" and config.columns is None:
        return None
    load_libraries()
    is_classifier = config.trainer is None and model_traits(config.model.name).outcome is Outcome.CLASSES
    return ColumnOrder(
        wanted=config.columns.names if config.columns else (),
        counts_classes=config.data.name == "csv" and is_classifier,
        is_label_named=isinstance(config.data.parameters.get("label"), str),
        refuses_parted=config.role is Role.TRAINER and not (config.privacy and config.privacy.differential),
    )


def _compact(names: tuple[str, ...]) -> tuple[str, ...]:
    """Fit names into a message: hash each if they are too long, and all together if they are too many."""
    text = "\n".join(names)
    if len(names) > MAX_NAMES:
        return (hashed(text),)
    return names if len(text.encode()) <= MAX_NAME_BYTES else tuple(map(hashed, names))
