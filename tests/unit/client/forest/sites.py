"""Sites with tables for trees, in this process."""

import csv
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from fedjob_client.builtin import built_in_factory
from fedjob_client.checks._rehearsal import survey_here
from fedjob_client.data.disclosure import OWN_CLIENT, Disclosure
from fedjob_client.tables.trainer import TableTrainer
from fedjob_client.trainer import ClientContext
from fedjob_protocol.algorithms import Analysis
from fedjob_protocol.config import ClientConfig, DataConfig, Device, ModelConfig
from fedjob_protocol.tables.preparation import Preparation
from fedjob_protocol.tables.summary import TableSurvey

Columns = Mapping[str, Sequence[Any]]


class Idle(Analysis):
    def ask(self, state):
        return {}

    def update(self, state, totals):
        return state


def written(path: Path, columns: Columns, rows: Sequence[int] | None = None) -> Path:
    lines = list(zip(*columns.values(), strict=True))
    with path.open("w", newline="", encoding="utf-8") as file:
        csv.writer(file).writerows([list(columns), *(lines if rows is None else (lines[row] for row in rows))])
    return path


def site(path: Path, index: int = 0, limits: Disclosure = OWN_CLIENT, **parameters: Any) -> TableTrainer:
    data = DataConfig(name="table", path=str(path), parameters={"label": "label", "heldOut": 0, **parameters})
    shared: dict[str, Any] = {"index": index, "name": path.stem, "group": path.stem, "seed": 0, "data": data}
    shared |= {"model": ModelConfig(name="trees"), "device": Device.CPU}
    config = ClientConfig(job_uid="test", job_name="test", **shared)
    return TableTrainer(config, ClientContext(disclosure=limits, **shared), built_in_factory(config), limits, Idle())


def surveyed(
    folder: Path, columns: Columns, parts: Sequence[Sequence[int] | None] = (None,), **parameters: Any
) -> tuple[TableSurvey, Preparation | None, list[TableTrainer]]:
    """Spread some rows over sites, and survey these."""
    paths = [written(folder / f"site-{at}.csv", columns, rows) for at, rows in enumerate(parts)]
    sites = {path.stem: site(path, at, **parameters) for at, path in enumerate(paths)}
    return *survey_here(sites), list(sites.values())
