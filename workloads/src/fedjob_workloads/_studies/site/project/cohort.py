"""A site's cohort as the pooled rules see it: all rows and columns of the project, whichever an analysis uses."""

from collections.abc import Iterable, Sequence

import numpy as np
from typing_extensions import override

from fedjob_client.data.dataset import Array
from fedjob_client.errors import ColumnError
from fedjob_protocol._federation.projects import Project
from fedjob_protocol._tables.summary import UNUSABLE
from fedjob_workloads._studies.site.project.declared import Declared
from fedjob_workloads._studies.site.project.made_up import made_up_rows
from fedjob_workloads._studies.site.project.parts import level_flags, missing, parsed, value
from fedjob_workloads._studies.site.project.plain_cells import plain_cells
from fedjob_workloads._studies.site.project.rows import FormulaRows
from fedjob_workloads._studies.site.table import column_values, group_codes
from fedjob_workloads._tables.formula import functions, tree
from fedjob_workloads._tables.formula.tree import FormulaError
from fedjob_workloads._tables.pooled.ledger import Column, Ledger
from fedjob_workloads._tables.pooled.submission import CohortRows
from fedjob_workloads._tables.reading.table import Table
from fedjob_workloads._tables.site.cells import is_binary


class FormulaCohort(FormulaRows, CohortRows):
    """The rows of a table. ``since`` has the epoch in which each was added; ``None`` means the present one."""

    def __init__(self, project: Project, table: Table, since: Array | None, epoch: int) -> None:
        rows = np.arange(table.rows)
        columns = {key: group_codes(table, key, rows) for key in table.groups}  # an id can be missing, too
        for key, column in table.columns.items():
            if column.kind not in UNUSABLE or column.days is not None:
                columns[key] = column_values(table, key, rows)
        super().__init__(columns, np.full(table.rows, epoch) if since is None else since)
        self.patients = table.patients
        self.epoch = epoch
        self._summable = [key for key, column in table.columns.items() if column.kind not in UNUSABLE]
        self._declared = Declared.of(project)

    @override
    def meeting(self, condition: str) -> Array:
        try:
            node = parsed(condition)
            functions.check(node)
            values = self.values(node)
            if node.columns and (values.kind == "Logical" or values.is_worded):
                return np.asarray(values.numbers(node) == 1)
        except FormulaError as error:
            raise ColumnError(f"subset: {error}") from None
        raise ColumnError(f"subset: {node.text} is no condition on a column; write one such as age >= 18")

    @override
    def has_many_values(self, known: Iterable[str]) -> dict[str, bool]:
        declared = self._declared
        answers = {}
        for key in sorted(set(declared.keys).difference(known, declared.levels)):
            if not declared.is_date(key):
                data = self._columns[key].data if key in self._columns else np.zeros(0)
                answers[key] = not is_binary(data[~np.isnan(data)])
        return answers

    @override
    def has_gaps(self, key: str) -> bool:
        return bool(self.column(missing(tree.column(key))).any())

    @override
    def plain_columns(self) -> Sequence[Column]:
        columns: list[Column] = []
        for key in self._summable:
            node = tree.column(key)
            values = self._columns[key]
            columns += [missing(node), *level_flags(node, values.levels or self._declared.levels.get(key, ()))]
            if values.kind != "Category":
                columns.append(value(node))
        return columns

    @override
    def made_up(self, columns: Sequence[Column], ledger: Ledger, analysed: Column) -> FormulaRows:
        return made_up_rows(self._declared, columns, ledger, analysed)

    @override
    def plain_cells(self, columns: Sequence[Column], earlier: Sequence[Column]) -> Sequence[Column]:
        return plain_cells(self._declared, columns, earlier)
