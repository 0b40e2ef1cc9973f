"""Keep the order in which a model takes its features, for data whose columns have names but no survey.

The files of two sites may have the same columns in another order, and averaging their weights would then mix up the
features. So each client reports its column names to the operator, and each task names the order to use. The workload
that reads the files arranges them.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field

from fedjob_client.data.dataset import Array, Dataset
from fedjob_protocol._registry.workloads import part_of_tables
from fedjob_protocol._tables.csv_columns import CSV, CsvColumns, places_of
from fedjob_protocol.config import ClientConfig, DataConfig


@dataclass(kw_only=True, eq=False)
class ColumnOrder(ABC):
    """The columns of a client's file, and the order that its job asks for. It outlives a trainer."""

    wanted: tuple[str, ...] = ()
    """The names in the job's order, or their hashes; empty until the job names one."""
    found: CsvColumns = field(default_factory=CsvColumns)
    """The columns in the file's order."""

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

    @abstractmethod
    def load(self, data: DataConfig, load_dataset: Callable[[DataConfig], Dataset]) -> Dataset:
        """Return a data set in the wanted order, and note its columns in `found`; raise `DataError`."""

    @abstractmethod
    def told(self, *, hides_names: bool) -> CsvColumns:
        """Return what the operator learns."""

    @abstractmethod
    def read_inputs(self, files: Mapping[str, bytes], config: ClientConfig) -> tuple[Array, list[str]]:
        """Return the rows of a prediction's files in the order of the model, and notes; raise `DataError`."""


class WorkloadColumns:
    """The part ``columns`` of a workload."""

    def first_order(self, config: ClientConfig) -> ColumnOrder | None:  # noqa: ARG002 - workloads need it
        """Return the order that a client starts with, if it can read named columns. Called on the main thread."""
        return None


def column_order(config: ClientConfig) -> ColumnOrder | None:
    """Return a client's first order; ``None`` unless it has ``csv`` data or serves a model of them."""
    if config.data.name != CSV and config.columns is None:
        return None
    return part_of_tables("columns", WorkloadColumns).first_order(config)
