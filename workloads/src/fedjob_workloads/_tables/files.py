"""Tell a client which further files a table has, and how a query on a database becomes a file."""

from pathlib import Path
from typing import Final

from typing_extensions import override

from fedjob_client._datasets.downloads import WorkloadFiles
from fedjob_workloads._tables.reading.catalogs import catalog_locations


class TableFiles(WorkloadFiles):
    """The part ``files`` of tables. Every client with a data path imports it."""

    companions = staticmethod(catalog_locations)

    @override
    def export_query(self, database: str, query: str, file: Path, twin: Path) -> None:
        from fedjob_workloads._tables.databases import queries  # noqa: PLC0415 - pyarrow, only after a fork

        queries.export_query(database, query, file, twin)


FILES: Final = TableFiles()
