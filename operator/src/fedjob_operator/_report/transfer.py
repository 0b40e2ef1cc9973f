"""Carry a report as JSON to a project's researcher, who formats it without the job.

A report's usual JSON lacks the fields that only the formats need, such as the column of a coefficient. Here they travel
under the further key ``layout``, each with its path in the document.
"""

from collections.abc import Iterator
from typing import Any, TypeAlias

from pydantic import BaseModel
from pydantic_core import from_json, to_json

from fedjob_operator._report.document import Report
from fedjob_operator._report.workload import WorkloadReport
from fedjob_protocol._registry.workloads import all_parts
from fedjob_protocol.wire import Answer

_Path: TypeAlias = tuple[str | int, ...]


class _Layout(Answer):
    """All that the usual JSON leaves out."""

    kind: str
    """The name of the report's class, which may be a workload's own."""
    values: tuple[tuple[_Path, Any], ...]


def packed(report: Report) -> bytes:
    """Return a report's JSON with its layout."""
    layout = _Layout(kind=type(report).__name__, values=tuple(_excluded_values(report, ())))
    return to_json(report.model_dump(mode="json", by_alias=True) | {"layout": layout})


def unpacked(content: bytes) -> Report:
    """Return the report that was `packed`; raise `ValueError` for anything else."""
    document = from_json(content)
    try:
        layout = _Layout.model_validate(document["layout"])
        del document["layout"]
        for (*steps, name), value in layout.values:
            part = document
            for step in steps:
                part = part[step]
            part[name] = value
        kind = _report_classes()[layout.kind]
    except (LookupError, TypeError) as error:
        raise ValueError("the report has no layout that fits it") from error
    return kind.model_validate_json(to_json(document))


def _excluded_values(part: object, path: _Path) -> Iterator[tuple[_Path, Any]]:
    """Yield the fields that JSON leaves out, unless they have their defaults."""
    if isinstance(part, BaseModel):
        for name, field in type(part).model_fields.items():
            value = getattr(part, name)
            place = (*path, field.alias or name)
            if not field.exclude:
                yield from _excluded_values(value, place)
            elif value != field.default:
                yield place, value
    elif isinstance(part, dict):
        for key, value in part.items():
            yield from _excluded_values(value, (*path, str(key)))
    elif isinstance(part, tuple | list):
        for index, value in enumerate(part):
            yield from _excluded_values(value, (*path, index))


def _report_classes() -> dict[str, type[Report]]:
    list(all_parts("report", WorkloadReport))  # importing the workloads defines their subclasses
    return {kind.__name__: kind for kind in Report.__subclasses__()} | {Report.__name__: Report}
