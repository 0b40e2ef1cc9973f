"""Decide whether a listed analysis covers the one that a job asks for. Everything here is pure.

Both are reduced to a *canonical form*, which has all that decides their sums, but neither spelling nor order, nor the
words for a report. A setting counts unless this module says otherwise. When in doubt, the answer is no, and a person
is asked.
"""

import json
from collections.abc import Iterator, Mapping
from typing import Any, Final

from fedjob_protocol._federation.analyses import Analysis
from fedjob_protocol._federation.catalogue import OfferedColumn
from fedjob_protocol._federation.offered_values import has_words, spellings
from fedjob_protocol._federation.workload import Sample
from fedjob_protocol._privacy.settings import DeclaredColumn
from fedjob_protocol._registry.builtin import MODELS
from fedjob_protocol._tables.keys import name_key
from fedjob_protocol._tables.summary import UNUSABLE, Kind

_COLUMN_LISTS: Final = ("ignore", "categorical", "numeric")


def covers(listed: Analysis, asked: Analysis, sample: Sample) -> bool:
    """Return whether a job that asks for one analysis sends nothing that the listed one would not."""
    if listed.study and asked.study and not listed.study.covers(asked.study, sample):
        return False
    has_more_rounds = (asked.rounds or 0) > (listed.rounds or asked.rounds or 0)
    if has_more_rounds and asked.grows:
        return False
    return _frame(listed, sample) == _frame(asked, sample)


def _frame(analysis: Analysis, sample: Sample) -> str:
    """Return the canonical form of all but the study and the rounds."""
    parameters = analysis.parameters
    if analysis.is_built_in and (schema := MODELS.get(analysis.model)):
        parameters = schema.model_validate(parameters).model_dump(mode="json")
    table = _table_form(analysis.table, sample)
    privacy = {}
    if analysis.privacy:  # the policy or the project decides on masks
        privacy = analysis.privacy.model_dump(mode="json", exclude={"tls", "secure_aggregation"}, exclude_none=True)
        if _follow_from_sample(analysis.privacy.columns or (), analysis, table, sample):
            privacy.pop("columns", None)
    return canonical_text(
        [analysis.data, analysis.algorithm, analysis.model, parameters, table, privacy, analysis.other]
    )


def _table_form(table: Mapping[str, Any], sample: Sample) -> dict[str, Any]:
    form = dict(table)
    form |= {name: sorted(set(map(name_key, form[name]))) for name in _COLUMN_LISTS if isinstance(form.get(name), list)}
    if isinstance(form.get("label"), str):  # a number is a position
        form["label"] = name_key(form["label"])
    if label := sample.columns.get(str(form.get("label"))):  # under masks, a draft says what the label is
        if not has_words(label):
            form["numeric"] = [key for key in form.get("numeric", ()) if key != form["label"]]
        if isinstance(classes := form.get("classes"), list) and _are_values_of(label, map(str, classes)):
            del form["classes"]
    return {name: value for name, value in form.items() if value not in (None, [])}


def _follow_from_sample(
    declared: tuple[DeclaredColumn, ...], analysis: Analysis, table: Mapping[str, Any], sample: Sample
) -> bool:
    """Return whether ``privacy.columns`` only repeats the project's document. Otherwise it could choose inputs."""
    available = {key for key in _inputs(sample) if key != table.get("label") and key not in table.get("ignore", ())}
    factors = {*table.get("categorical", ()), *map(name_key, table.get("reference", ()))}
    used = available
    if analysis.study:
        used, of_formulas = analysis.study.inputs(available)
        factors |= of_formulas
    keys = {name_key(column.name) for column in declared}
    if not used & available <= keys <= used & sample.columns.keys():
        return False
    return all(_is_plain(column, sample.columns[name_key(column.name)], factors) for column in declared)


def _inputs(sample: Sample) -> Iterator[str]:
    """Yield the columns that a model can take as they are."""
    for key, column in sample.columns.items():
        if column.kind not in UNUSABLE and (not has_words(column) or len(column.categories or ()) > 1):
            yield key


def _is_plain(declared: DeclaredColumn, column: OfferedColumn, factors: set[str]) -> bool:
    if declared.model_dump(exclude={"name", "categories"}, exclude_none=True):
        return False
    if declared.categories is None:
        return not has_words(column)
    is_factor = column.kind is Kind.CATEGORY or name_key(column.name) in factors
    return is_factor and _are_values_of(column, declared.categories)


def _are_values_of(column: OfferedColumn, values: Any) -> bool:
    return spellings(values).keys() == spellings(column.categories).keys()


def canonical_text(form: object) -> str:
    """Return JSON in which 30 and 30.0 are the same, but not 1 and true."""
    numbers_alike = json.loads(json.dumps(form, default=dict), parse_int=float)
    return json.dumps(numbers_alike, sort_keys=True)
