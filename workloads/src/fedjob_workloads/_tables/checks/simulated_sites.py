"""Turn the tables of `fedjob_client.testing.simulate` into the trainers of sites."""

import csv
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from fedjob_client._datasets.disclosure import OWN_CLIENT, Disclosure
from fedjob_client._datasets.offer import Offer, OfferedData
from fedjob_client._training.surveyed import SurveyedTrainer
from fedjob_client.builtin import BuiltinTrainer
from fedjob_client.errors import DataError, SettingsError
from fedjob_client.trainer import ClientContext
from fedjob_protocol._registry.model_traits import model_traits
from fedjob_protocol._tables.summary import TABLE, Outcome
from fedjob_protocol.algorithms import Algorithm
from fedjob_protocol.config import ClientConfig, DataConfig, Device, ModelConfig
from fedjob_workloads._tables.site.trainer import TableTrainer


def table_trainers(
    algorithm: Algorithm,
    tables: Mapping[str, Any],
    model_name: str,
    parameters: Mapping[str, Any],
    limits: Disclosure,
    folder: Path,
) -> dict[str, SurveyedTrainer]:
    """Create a trainer for each named table. Tables that are no files are written to ``folder``."""
    needs_model = algorithm.traits.trains or algorithm.traits.fits_regression
    has_model = model_traits(model_name).outcome is not Outcome.NONE
    if needs_model != has_model:
        remedy = "needs one; name it" if needs_model else "neither trains nor fits a regression; use none"
        raise SettingsError(f"model: {model_name}, but the algorithm {remedy}")
    model = ModelConfig(name=model_name)
    trainers: dict[str, SurveyedTrainer] = {}
    for index, (site, table) in enumerate(tables.items()):
        path = table if isinstance(table, str | os.PathLike) else _written(table, folder / f"site-{index}.csv")
        data = DataConfig(name=TABLE, path=os.fspath(path), parameters=dict(parameters))
        identity: dict[str, Any] = {"index": index, "name": site, "group": site, "seed": 0, "model": model}
        config = ClientConfig(job_uid="test", job_name="test", device=Device.CPU, data=data, **identity)
        has_site_policy = limits is not OWN_CLIENT
        if has_site_policy:
            data = OfferedData(**dict(data), offer=_offer(parameters, limits))
            config = config.model_copy(update={"data": data})
        context = ClientContext(device=Device.CPU, disclosure=limits, data=data, **identity)
        trainers[site] = TableTrainer(config, context, BuiltinTrainer.from_context, limits, algorithm)
    return trainers


def _offer(parameters: Mapping[str, Any], limits: Disclosure) -> Offer:
    """Return the terms on which a site offers its table, if its policy leaves all data parameters to the job."""
    return Offer(
        own=frozenset(),
        chosen=frozenset(parameters),
        columns=frozenset(),
        label_place=None,
        min_cell=limits.smallest_group,
        allows_site_estimates=limits.allow_site_estimates is not False,
    )


def _written(columns: Any, path: Path) -> Path:
    """Write columns to a CSV file, so that their types are inferred as in a real job."""
    cells = [["NA" if cell is None else cell for cell in columns[name]] for name in columns]
    lengths = {len(column) for column in cells}
    if len(lengths) != 1:
        raise DataError(f"{path.stem}: its columns have {sorted(lengths)} cells; give each the same number")
    with path.open("w", newline="", encoding="utf-8") as file:
        csv.writer(file).writerows([list(columns), *zip(*cells, strict=True)])
    return path
