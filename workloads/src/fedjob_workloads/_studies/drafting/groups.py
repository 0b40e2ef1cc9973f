"""Let a draft take an expression in ``by``, such as ``age >= 50``."""

from collections.abc import Callable
from dataclasses import replace

from fedjob._errors import UsageError
from fedjob_workloads._studies.schemas.groups import models_with_expression, named_groups
from fedjob_workloads._studies.schemas.plan import as_in_manifest
from fedjob_workloads._tables.drafting.request import TablesRequest
from fedjob_workloads._tables.formula.tree import FormulaError


def may_compute_groups(request: TablesRequest) -> bool:
    """Return whether the manifest depends on which columns exist."""
    return bool(models_with_expression(as_in_manifest(request.study)))


def with_named_groups(request: TablesRequest, is_column: Callable[[str], bool]) -> tuple[TablesRequest, list[str]]:
    """Return the request with a name in each ``by``, and notes; raise `UsageError` for a faulty expression."""
    try:
        study, notes = named_groups(request.study, is_column)
    except FormulaError as error:
        raise UsageError(str(error)) from None
    return (replace(request, study=study) if notes else request), notes
