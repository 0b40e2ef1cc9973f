"""Convert boosted trees for `fedjob model pull --format xgboost`, and describe them for `fedjob model show`.

A checkpoint knows columns and categories only by their keys, which ignore case and spacing. XGBoost needs them as a
table spells them, so the names are taken from the survey: the sites' summaries of their files, in round 0 of the log.
"""

from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, ClassVar, Final

from typing_extensions import override

from fedjob._errors import ResultError, UsageError
from fedjob._results.workload import FileFormat, ModelFormat, WorkloadExport
from fedjob_operator._api.examples import spelt_classes
from fedjob_operator._api.v1alpha1 import FederatedJob
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._federation.catalogue import OfferedColumn
from fedjob_protocol._federation.offered_values import spellings
from fedjob_protocol._numerics.tensors import Block, decode, read_header
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol._tables.preparation import Preparation, preparation_of
from fedjob_protocol._tables.summary import NO, YES, Kind, SurveyedSite
from fedjob_protocol.aggregator_api import RoundRecord
from fedjob_workloads._tables.survey.columns import by_column
from fedjob_workloads._trees.boosting.forest import Forest
from fedjob_workloads._trees.xgboost_format.features import FileColumn
from fedjob_workloads._trees.xgboost_format.model import XGBOOST, Exported, as_xgboost


def _xgboost_file(job: FederatedJob, checkpoint: Block, records: Sequence[RoundRecord], file: str) -> Exported:
    """Return a model in XGBoost's format; raise `FedjobError` unless it has trees."""
    name = job.metadata.name
    model = _decoded(checkpoint)
    if model is None:
        raise UsageError(f"the format xgboost is for the model trees, which job {name} lacks; use safetensors or npz")
    forest, preparation = model
    survey = next((record.survey for record in records if record.survey), None)
    if survey is None:
        raise ResultError(f"the round log of job {name} lacks round 0, which has the names of the columns")
    try:
        content, notes = as_xgboost(forest, preparation, _columns(survey.sites), spelt_classes(job, survey.sites))
    except ValueError as error:
        raise ResultError(f"job {name}: {error}") from None
    if Path(file).suffix.lower() == ".ubj":
        raise UsageError(f"{file}: the file is JSON, and XGBoost goes by the ending; name it {Path(file).stem}.json")
    if _recodes_values(job):
        note = "the file lacks the rules of data.parameters.recode and missingValues; apply them to your table first"
        notes = (*notes, note)
    return Exported(content, notes)


def _xgboost_in_project(checkpoint: bytes, declared: Sequence[OfferedColumn]) -> Exported:
    """Return a model in XGBoost's format, with columns and categories as a project spells them."""
    model = _decoded(checkpoint)
    if model is None:
        raise UsageError("the format xgboost is for the model trees; use safetensors")
    forest, preparation = model
    values = {name_key(column.name): spellings(column.categories) for column in declared}
    columns = [
        FileColumn(key=key, name=column.name, spellings=values[key], is_yes_or_no=set(values[key]) == {NO, YES})
        for key, column in zip(values, declared, strict=True)
    ]
    try:
        return as_xgboost(forest, preparation, columns, values.get(preparation.design.label, {}))
    except ValueError as error:
        raise ResultError(str(error)) from None


class TreeExport(WorkloadExport):
    """Adds the format ``xgboost``, and the size of a forest."""

    formats: ClassVar[Mapping[str, ModelFormat]] = {
        XGBOOST: FileFormat(
            purpose="for trees", suffix=".xgboost.json", convert=_xgboost_file, convert_in_project=_xgboost_in_project
        )
    }

    @override
    def model_summary(self, checkpoint: Block) -> tuple[dict[str, Any], list[str]]:
        model = _decoded(checkpoint)
        if model is None:
            return {}, []
        forest, preparation = model
        trees = len(forest.sizes)
        leaves = int((forest.columns < 0).sum())  # a leaf splits no column, and has -1
        inputs = [feature.key for feature in preparation.inputs]
        classes = list(preparation.classes)
        output = f"the classes {shortened(classes, 10)}" if classes else "a number"
        lines = [
            f"trees: {trees}, with {leaves} leaves",
            f"predicts: {preparation.design.label} ({output})",
            f"from: {shortened(inputs, 20)}",
        ]
        return {"forest": {"trees": trees, "leaves": leaves, "inputs": inputs, "classes": classes}}, lines


def _decoded(checkpoint: Block) -> tuple[Forest, Preparation] | None:
    """Return the trees of a checkpoint with their columns and classes; ``None`` for another kind of model."""
    try:
        preparation = preparation_of(read_header(checkpoint).metadata)
        if preparation is None or not preparation.is_raw:  # only trees take their inputs unscaled
            return None
        tensors, _ = decode(checkpoint)
        return Forest.of(tensors), preparation
    except ValueError as error:
        raise ResultError(str(error)) from None


def _recodes_values(job: FederatedJob) -> bool:
    sections = [job.spec.data, *(group.data for group in job.spec.client_groups)]
    settings = [data.parameters for data in sections if data and data.parameters]
    return any(parameters.get("recode") or parameters.get("missingValues") for parameters in settings)


def _columns(sites: Sequence[SurveyedSite]) -> Iterator[FileColumn]:
    """Yield the columns as the first site has them, and each category as the first site that has it spells it."""
    columns = by_column(sites)
    for first in sites[0].summary.columns:
        summaries = list(columns[first.key].values())
        spellings: dict[str, str] = {}
        for summary in reversed(summaries):  # earlier sites overwrite later ones
            if summary.kind is Kind.CATEGORY:
                spellings |= {level.key: level.name for level in summary.levels}
        # A summary of numbers has levels only if they are all 0 or 1.
        with_numbers = [summary for summary in summaries if summary.counted]
        yield FileColumn(
            key=first.key,
            name=first.name,
            spellings=spellings,
            is_yes_or_no=all(summary.levels for summary in with_numbers),
            is_empty=all(summary.kind is Kind.EMPTY for summary in summaries),
        )


EXPORT: Final = TreeExport()
