"""Describe a model of boosted trees, and convert it for XGBoost."""

from collections.abc import Iterator, Sequence
from typing import Any

from fedjob._errors import ResultError, UsageError
from fedjob_operator._api.examples import spelt_classes
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._numerics.tensors import decode, read_header
from fedjob_protocol._tables.columns import by_column
from fedjob_protocol._tables.preparation import Preparation, preparation_of
from fedjob_protocol._tables.summary import Kind, SurveyedSite
from fedjob_protocol.aggregator_api import RoundRecord
from fedjob_workloads._trees.boosting.forest import Forest
from fedjob_workloads._trees.xgboost_format import Exported, FileColumn, as_xgboost


def xgboost_file(job: FederatedJob, checkpoint: bytes, records: Sequence[RoundRecord]) -> Exported:
    """Return a model in XGBoost's format; raise `FedjobError` unless it has trees."""
    name = job.metadata.name
    if (found := _forest(checkpoint)) is None:
        raise UsageError(f"the format xgboost is for the model trees, which job {name} lacks; use safetensors or npz")
    if not (survey := next((record.survey for record in records if record.survey), None)):
        raise ResultError(f"the round log of job {name} lacks round 0, which has the names of the columns")
    try:
        exported = as_xgboost(*found, _columns(survey.sites), spelt_classes(job, survey.sites))
    except ValueError as error:
        raise ResultError(f"job {name}: {error}") from None
    settings = [job.spec.data, *(group.data for group in job.spec.client_groups)]
    if any((data.parameters or {}).get(key) for data in settings if data for key in ("recode", "missingValues")):
        rules = "the file lacks the rules of data.parameters.recode and missingValues; apply them to your table first"
        return exported._replace(notes=(*exported.notes, rules))
    return exported


def forest_summary(checkpoint: bytes) -> tuple[dict[str, Any], list[str]]:
    """Return the size of a model's forest as a part of a document and as lines; both are empty for other models."""
    if (found := _forest(checkpoint)) is None:
        return {}, []
    forest, preparation = found
    inputs, classes = [each.key for each in preparation.inputs], list(preparation.classes)
    trees, leaves = len(forest.sizes), int((forest.columns < 0).sum())
    aim = f"the classes {shortened(classes, 10)}" if classes else "a number"
    return {"forest": {"trees": trees, "leaves": leaves, "inputs": inputs, "classes": classes}}, [
        f"trees: {trees}, with {leaves} leaves",
        f"predicts: {preparation.design.label} ({aim})",
        f"from: {shortened(inputs, 20)}",
    ]


def _forest(checkpoint: bytes) -> tuple[Forest, Preparation] | None:
    try:
        preparation = preparation_of(read_header(checkpoint).metadata)
        return (Forest.of(decode(checkpoint)[0]), preparation) if preparation and preparation.is_raw else None
    except ValueError as error:
        raise ResultError(str(error)) from None


def _columns(sites: Sequence[SurveyedSite]) -> Iterator[FileColumn]:
    """Yield the columns as the first site has them, and each category as the first site that has it spells it."""
    columns = by_column(sites)
    for first in sites[0].summary.columns:
        parts = list(columns[first.key].values())
        worded = (part for part in reversed(parts) if part.kind is Kind.CATEGORY)
        yield FileColumn(
            key=first.key,
            name=first.name,
            spellings={level.key: level.name for part in worded for level in part.levels},
            is_yes_or_no=all(part.levels for part in parts if part.counted),
            is_empty=all(part.kind is Kind.EMPTY for part in parts),
        )
