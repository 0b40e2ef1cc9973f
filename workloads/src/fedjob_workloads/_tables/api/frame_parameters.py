"""Tell a job what the types of its data frames state, since a file has only the values.

Categories with the codes 1, 2, 3 go into ``data.parameters.categorical``, and those in another order than the sorted
one into ``order`` too. They then hold in every formula and setting. A column that the reader would code alike gets no
entry, so its job is that of the same table in a file.
"""

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from graphlib import CycleError, TopologicalSorter
from itertools import chain, pairwise
from typing import Any, Final

from fedjob._errors import DataError
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._tables.keys import GAPS, in_order, is_number, name_key, value_key
from fedjob_protocol._tables.summary import NO, YES
from fedjob_workloads._tables.api.frame_converter import PlainFrame, logical_error
from fedjob_workloads._tables.drafting.request import TablesRequest
from fedjob_workloads._tables.drafting.workload import ColumnUse, all_draftings

MAX_CODES: Final = 50
"""With more categories, a column that no formula names may be an id, and the reader decides."""
_NO_INPUTS: Final = ("ignore", "group", "split", "user")
_ONLY_NUMBERS: Final = ("numeric", "time")


def with_frame_types(request: TablesRequest, frames: Sequence[PlainFrame]) -> tuple[TablesRequest, list[str]]:
    """Return the request with the categories of its frames, and warnings; raise `DataError`."""
    names = {name_key(name): name for frame in frames for name in frame.table.column_names}
    inputs = names.keys() - _listed_keys(request, _NO_INPUTS)
    uses = (drafting.column_use(request, inputs) for drafting in all_draftings())
    use = next(filter(None, uses), ColumnUse(read=inputs))
    recoded = _recoded_keys(request)
    used = recoded.union(use.read) - _listed_keys(request, _NO_INPUTS)
    for name in chain.from_iterable(frame.logicals_from_r for frame in frames):
        if name_key(name) in used:
            raise logical_error(name)
    warnings = [line for frame in frames for name, line in frame.warnings.items() if name_key(name) in used]

    categorical = []
    orders = {}
    for key in sorted(used.intersection(names) - _listed_keys(request, _ONLY_NUMBERS)):
        name = names[key]
        lists = [texts for frame in frames for other, texts in frame.categories.items() if name_key(other) == key]
        if not any(lists):
            continue
        _refuse_lookalikes(name, lists)
        texts = _joined_order(name, lists, warnings)
        keys = tuple(map(value_key, texts))
        if "missingValues" not in request.parameters:
            warnings += _gap_warnings(name, texts)
        if len(keys) > MAX_CODES and key not in use.named:
            continue
        are_codes = all(map(is_number, set(keys) - GAPS)) and not set(keys) <= {NO, YES}
        is_ordered = any(name_key(other) == key for frame in frames for other in frame.ordered)
        needs_order = use.needs_order is not None and use.needs_order(key, texts, is_ordered)
        if key in recoded and (are_codes or needs_order):
            remedy = "state them with factor() in the formula, or recode the data frame instead"
            warnings.append(f"column {name!r} is recoded, so the categories of its type are not used; {remedy}")
        elif needs_order:
            categorical.append(name)
            orders[name] = texts
        elif are_codes:
            categorical.append(name)

    parameters = _with_categories(request.parameters, categorical, orders)
    sites = {  # a site's own list would replace that of the job
        site: _with_categories(own, categorical, {}) if "categorical" in own else own
        for site, own in request.sites.items()
    }
    return replace(request, parameters=parameters, sites=sites), list(dict.fromkeys(warnings))


def _listed_keys(request: TablesRequest, parameters: Sequence[str]) -> set[str]:
    """Return the columns that some parameters name."""
    return {name_key(name) for parameter in parameters for name in _as_list(request.parameters.get(parameter))}


def _as_list(value: Any) -> list[Any]:
    if value is None:
        return []
    return list(value) if isinstance(value, list | tuple) else [value]


def _recoded_keys(request: TablesRequest) -> set[str]:
    """Return the columns whose name or values a rule changes at some site."""
    keys = set()
    for parameters in (request.parameters, *request.sites.values()):
        rules = parameters.get("recode")
        for name, rule in rules.items() if isinstance(rules, Mapping) else ():
            if isinstance(rule, Mapping) and rule.keys() - {"missing", "checked"}:
                keys |= {name_key(name), name_key(rule.get("from", name))}
    return keys


def _refuse_lookalikes(name: str, lists: Sequence[Sequence[str]]) -> None:
    for texts in lists:
        by_key: dict[str, str] = {}
        for text in filter(is_number, texts):
            if (other := by_key.setdefault(value_key(text), text)) != text:
                problem = f"the categories {other!r} and {text!r} of column {name!r} would be read as one number"
                raise DataError(f"{problem}; put a letter before each category")


def _joined_order(name: str, lists: Sequence[Sequence[str]], warnings: list[str]) -> list[str]:
    """Return the categories of all frames in an order that agrees with each: b, c and a, c give a, b, c."""
    texts = {value_key(text): text for text in chain(*lists)}
    sorter = TopologicalSorter[str](dict.fromkeys(texts, ()))
    for listed in lists:
        for earlier, later in pairwise(dict.fromkeys(map(value_key, listed))):
            sorter.add(later, earlier)
    try:
        sorter.prepare()
    except CycleError:
        problem = f"the data frames order the categories of column {name!r} differently"
        warnings.append(f"{problem}, so the first one counts: {shortened(list(texts.values()), 8)}")
        return list(texts.values())
    ordered = []
    ready: set[str] = set()
    while ready := ready.union(sorter.get_ready()):
        first = in_order(ready)[0]
        ordered.append(texts[first])
        ready.remove(first)
        sorter.done(first)
    return ordered


def _gap_warnings(name: str, texts: Sequence[str]) -> Iterator[str]:
    for text in texts:
        if value_key(text) in GAPS:
            yield f"the category {text!r} of column {name!r} is read as a missing value; to keep it, rename it"


def _with_categories(
    parameters: Mapping[str, Any], categorical: Sequence[str], orders: Mapping[str, Sequence[str]]
) -> dict[str, Any]:
    """Add to the user's own parameters, which take precedence."""
    joined = dict(parameters)
    if categorical:
        joined["categorical"] = list(dict.fromkeys([*_as_list(parameters.get("categorical")), *categorical]))
    if orders and isinstance(own := parameters.get("order", {}), Mapping):
        stated = set(map(name_key, own))
        joined["order"] = {**{name: texts for name, texts in orders.items() if name_key(name) not in stated}, **own}
    return joined
