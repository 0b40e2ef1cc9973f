"""Find the methods in the folder `topics`, add their passages to a report, and read their records back from it."""

import pkgutil
from collections.abc import Iterator, Mapping
from functools import cache
from importlib import import_module
from typing import Any

from pydantic.alias_generators import to_camel
from pydantic_core import to_jsonable_python

from fedjob_operator._report.csv_lines import Line, measure_lines
from fedjob_workloads._studies.paper import topics
from fedjob_workloads._studies.paper.document import Paper, Place, PlacedExhibit
from fedjob_workloads._studies.paper.topic import Passage, RecordList, Topic
from fedjob_workloads._studies.paper.wording import Wording


@cache
def all_topics() -> tuple[Topic, ...]:
    """Return the topics in the order of their places, and then of their files' names."""
    names = sorted(module.name for module in pkgutil.iter_modules(topics.__path__))
    found = [import_module(f"{topics.__name__}.{name}").TOPIC for name in names]
    return tuple(topic for place in Place for topic in found if topic.place is place)


def record_lists() -> dict[str, RecordList]:
    """Return the lists of all topics by name."""
    return {listed.name: listed for topic in all_topics() for listed in topic.lists}


def with_passages(words: Wording, paper: Paper) -> tuple[Paper, list[Passage]]:
    """Return the report with the content of each method that the study uses, and their passages for the Methods."""
    passages = []
    for topic in all_topics():
        passage = topic.write(words, paper) if topic.write else None
        if passage is None:
            continue
        passages.append(passage)
        placed = [PlacedExhibit(place=topic.place, exhibit=exhibit) for exhibit in passage.exhibits]
        fields: dict[str, Any] = {
            "exhibits": (*paper.exhibits, *placed),
            "caveats": (*paper.caveats, *passage.caveats),
            "warnings": (*paper.warnings, *map(words.names.text, passage.warnings)),
            "notes": (*paper.notes, *map(words.names.text, passage.notes)),
        }
        for listed, records in passage.records.items():
            if records:
                fields[to_camel(listed.name)] = to_jsonable_python(records, by_alias=True)
        paper = paper.model_copy(update={**fields, **passage.fields})
    return paper, passages


def stored_records(paper: Paper, name: str) -> list[Mapping[str, Any]]:
    """Return the records of a list as the JSON has them."""
    return list((paper.model_extra or {}).get(to_camel(name), ()))


def python_records(paper: Paper, listed: RecordList) -> Iterator[dict[str, Any]]:
    """Yield the records of a list with the keys that Python uses, such as ``standard_error``."""
    for stored in paper.unshared.get(listed.name) or stored_records(paper, listed.name):
        if listed.record is None:
            yield dict(stored)
            continue
        record = listed.record.model_validate(stored).model_dump(by_alias=False)
        yield record | {to_camel(name): record[name] for name in listed.aliased}


def record_lines(paper: Paper) -> Iterator[Line]:
    """Yield a line of CSV for each figure of each record. Records without keys are numbered from 1."""
    for listed in record_lists().values():
        keys = [to_camel(key) for key in listed.keys]
        for number, record in enumerate(stored_records(paper, listed.name), 1):
            texts = ["" if record.get(key) is None else str(record[key]) for key in keys]
            name, *levels = texts or [str(number)]
            figures = {key: value for key, value in record.items() if isinstance(value, str | int | float)}
            measures = {key: value for key, value in figures.items() if key not in keys[:1]}
            yield from measure_lines(measures, to_camel(listed.name), name, ", ".join(filter(None, levels)))
