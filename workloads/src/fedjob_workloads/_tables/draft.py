"""The part ``draft`` of tables, which compares the columns and classes of any job with a federation's catalogue."""

from typing import Final

from fedjob_workloads._tables.drafting.workload import TableDraft

DRAFT: Final = TableDraft()
