"""Sites with tables for trees, in this process."""

import csv
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import numpy as np

from fedjob_client._datasets.disclosure import OWN_CLIENT, Disclosure
from fedjob_client._lifecycle.workload import built_in_factory
from fedjob_client.trainer import Array, ClientContext
from fedjob_protocol._tables.preparation import Preparation
from fedjob_protocol._tables.summary import TableSurvey
from fedjob_protocol.algorithms import Analysis
from fedjob_protocol.config import ClientConfig, DataConfig, Device, ModelConfig
from fedjob_workloads._tables.checks.local_survey import survey_here
from fedjob_workloads._tables.site.trainer import TableTrainer
from fedjob_workloads._trees.boosting.arrays import as_words
from fedjob_workloads._trees.boosting.forest import NODE_FIELDS, Forest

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
    """Spread some rows over sites, which may differ on purpose, and survey these."""
    if len(parts) > 1:
        parameters = {"recode": {name: {"checked": True} for name in columns}} | parameters
    paths = [written(folder / f"site-{at}.csv", columns, rows) for at, rows in enumerate(parts)]
    sites = {path.stem: site(path, at, **parameters) for at, path in enumerate(paths)}
    return *survey_here(sites), list(sites.values())


def with_random_round(forest: Forest, x: Array, rng: np.random.Generator, depth: int = 4) -> Forest:
    """Add trees with splits of every kind, whose thresholds are values of some rows."""
    parts: dict[str, list[Any]] = {name: [] for name in ("sizes", "sets", *NODE_FIELDS)}
    for _ in range(forest.outputs):
        depths = [0]
        for level in depths:
            column = int(rng.integers(x.shape[1])) if level < depth and rng.random() < 0.85 else -1
            levels, cells = (forest.levels[column], x[:, column]) if column >= 0 else (0, np.zeros(1))
            if levels:
                parts["sets"] += as_words(rng.random(levels) < rng.choice([0, 0.3, 0.7]))
            threshold = 0 if levels else np.nan_to_num(rng.choice(cells))
            node = (column, threshold, rng.integers(2), rng.normal(), rng.random() * (column >= 0), 1, 0.5**level)
            for name, value in zip(NODE_FIELDS, node, strict=True):
                parts[name].append(value)
            depths += [level + 1] * 2 * (column >= 0)
        parts["sizes"].append(len(depths))
    return Forest.of(forest.with_nodes(parts).tensors())


def random_forest(trainer: TableTrainer, rng: np.random.Generator, rounds: int = 3) -> Forest:
    tensors = trainer.init(0)
    forest = Forest.of(tensors | {"base_margin": rng.normal(0, 3, len(tensors["base_margin"]))})
    assert trainer.dataset is not None
    for _ in range(rounds):
        forest = with_random_round(forest, trainer.dataset.train.x, rng)
    return forest
