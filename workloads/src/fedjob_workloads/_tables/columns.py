"""The part ``columns``: put the features of the data set ``csv`` into the order of the job's model.

Names are compared by their keys. A site may report only hashes of them.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Final

from typing_extensions import override

from fedjob_client._datasets.column_order import ColumnOrder, WorkloadColumns
from fedjob_client.data.dataset import Array, Dataset
from fedjob_client.errors import DataError
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._tables.csv_columns import CSV, MAX_NAME_BYTES, MAX_NAMES, MAX_NOTES, CsvColumns, hashed
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol._tables.summary import Outcome
from fedjob_protocol.config import ClientConfig, DataConfig, Role
from fedjob_workloads._tables.csv.table import arranged, keys_of
from fedjob_workloads._tables.reading.header import NUMERAL
from fedjob_workloads._tables.reading.reader import load_libraries


@dataclass(kw_only=True, eq=False)
class _CsvOrder(ColumnOrder):
    counts_classes: bool
    """True for a built-in classifier."""
    refuses_parted: bool
    """False with differential privacy, where no row may decide on a refusal."""

    @override
    def load(self, data: DataConfig, load_dataset: Callable[[DataConfig], Dataset]) -> Dataset:
        if self.counts_classes and data.parameters.get("classes") is None:
            data = data.model_copy(update={"parameters": {**data.parameters, "classes": "Auto"}})
        dataset = load_dataset(data)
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
                is_label_named=isinstance(data.parameters.get("label"), str),
                classes=dataset.num_classes if self.counts_classes else None,
                notes=split.heading.notes[:MAX_NOTES],
            )
        wanted = self.wanted
        if not wanted:
            return dataset
        return dataset.changed(lambda split: arranged(split, wanted))

    @override
    def told(self, *, hides_names: bool) -> CsvColumns:
        columns = self.found
        if all(map(NUMERAL.fullmatch, columns.names)):  # a header of numbers could be a patient's row
            columns = columns.model_copy(update={"names": (), "label": None})
        hashes = {
            "names": tuple(map(hashed, columns.names)),
            "label": columns.label and hashed(columns.label),
            "notes": (),
        }
        return columns.model_copy(update=hashes) if hides_names else columns

    @override
    def read_inputs(self, files: Mapping[str, bytes], config: ClientConfig) -> tuple[Array, list[str]]:
        from fedjob_workloads._tables.csv.inputs import read_form  # noqa: PLC0415 - pyarrow, only after a fork

        return read_form(files, config.columns or self.model, is_built_in=config.trainer is None)


class _CsvColumnsPart(WorkloadColumns):
    @override
    def first_order(self, config: ClientConfig) -> ColumnOrder:
        load_libraries()
        is_classifier = config.trainer is None and model_traits(config.model.name).outcome is Outcome.CLASSES
        return _CsvOrder(
            wanted=config.columns.names if config.columns else (),
            counts_classes=config.data.name == CSV and is_classifier,
            refuses_parted=config.role is Role.TRAINER and not (config.privacy and config.privacy.differential),
        )


def _compact(names: tuple[str, ...]) -> tuple[str, ...]:
    """Fit names into a message: hash each if they are too long, and all together if they are too many."""
    text = "\n".join(names)
    if len(names) > MAX_NAMES:
        return (hashed(text),)
    return names if len(text.encode()) <= MAX_NAME_BYTES else tuple(map(hashed, names))


COLUMNS: Final = _CsvColumnsPart()
