"""Sites with pictures or texts, loaded and surveyed in this process."""

import json
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any

import numpy as np
import pytest
from PIL import Image

from fedjob_client._lifecycle.loader import TrainerLoader
from fedjob_client.data.dataset import Dataset
from fedjob_client.errors import ColumnError
from fedjob_client.settings import Settings
from fedjob_client.trainer import ClientContext, Params, TrainConfig, Update
from fedjob_protocol._tables.summary import TableSurvey
from fedjob_protocol.config import ClientConfig, DataConfig, Device, ModelConfig
from fedjob_workloads._tables.checks.local_survey import survey_here
from fedjob_workloads._tables.site.trainer import TableTrainer

COLOURS = {"blue": (0, 0, 255), "green": (0, 255, 0), "red": (255, 0, 0)}


class Counting:
    """Counts the examples of each class."""

    def __init__(self, context: ClientContext) -> None:
        self.data = context.load_data()
        self.num_examples = len(self.data.train)

    def init(self, seed: int) -> Params:
        return {"counts": np.zeros(self.data.num_classes or 1, np.float32)}

    def train(self, params: Params, config: TrainConfig) -> Update:
        counts = np.bincount(self.data.train.y, minlength=len(params["counts"]))
        return Update(params={"counts": counts.astype(np.float32)}, num_examples=self.num_examples)


def picture(path: Path, colour: tuple[int, int, int] = (9, 9, 9), size: tuple[int, int] = (4, 3)) -> Path:
    path.parent.mkdir(parents=True, exist_ok=True)
    Image.new("RGB", size, colour).save(path, "PNG")
    return path


def folders(root: Path, classes: Iterable[str] = COLOURS, count: int = 15) -> Path:
    """Write pictures with the colour of their class; the width tells a picture's number."""
    for name in classes:
        for number in range(count):
            picture(root / name / f"p{number // 3}_{number}.png", COLOURS.get(name, (9, 9, 9)), (number + 1, 3))
    return root


def jsonl(path: Path, rows: Iterable[Mapping[str, Any]]) -> Path:
    path.write_text("".join(json.dumps(row, ensure_ascii=False) + "\n" for row in rows), encoding="utf-8")
    return path


def client(data: DataConfig, **fields: Any) -> TableTrainer:
    given = {"trainer": f"{__name__}:Counting", "model": ModelConfig(name="own"), "device": Device.CPU} | fields
    config = ClientConfig(job_uid="job", job_name="job", index=0, name="site", group="site", seed=0, data=data, **given)
    trainer = TrainerLoader(config, Settings()).load(config).trainer
    assert isinstance(trainer, TableTrainer)
    return trainer


def surveyed(name: str, paths: Iterable[Path], **parameters: Any) -> tuple[TableSurvey, list[Any]]:
    """Return the survey, and each site's data set unless the survey has errors."""
    sites = {path.stem: client(DataConfig(name=name, path=str(path), parameters=parameters)) for path in paths}
    return survey_here(sites)[0], [site.dataset for site in sites.values()]


def refusal(name: str, path: Path, **parameters: Any) -> str:
    """Return the message with which a site refuses its own examples."""
    with pytest.raises(ColumnError) as caught:
        surveyed(name, [path], **parameters)
    return caught.value.public


def alone(name: str, path: Path, **parameters: Any) -> Dataset:
    survey, (dataset,) = surveyed(name, [path], **parameters)
    assert not survey.errors
    assert isinstance(dataset, Dataset)
    return dataset
