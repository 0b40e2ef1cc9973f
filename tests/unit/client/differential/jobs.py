"""Jobs with differential privacy, loaded and trained as a client does."""

from pathlib import Path
from typing import Any

import numpy as np

from fedjob_client._instrumentation.watched_settings import TRAINING_FIELDS
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._policy.admission import permitted
from fedjob_client._policy.policy import SiteFile, SitePolicy
from fedjob_client._program.service import load_job
from fedjob_client._tasks.training import admit, train_for
from fedjob_client._training.encoding import EncodedUpdate
from fedjob_client._training.model_files import LoadedModel
from fedjob_client._training.training import TrainingProgress
from fedjob_client.settings import Settings
from fedjob_protocol._messages.client_api import TrainTask
from fedjob_protocol._numerics.tensors import decode
from fedjob_protocol.config import ClientConfig
from tests.unit.client.builders import a_config

URL = "http://127.0.0.1:1/unused"
DIGEST = "sha256:" + "0" * 64
ORIGIN = {"round": 0, "digest": DIGEST, "modelUrl": URL}
DESTINATION = {"term": 1, "attempt": 1, "bootId": "boot", "uploadUrl": URL, "failureUrl": URL, "deadlineSeconds": 9}


def privacy(**changes: Any) -> dict[str, Any]:
    return {"differential": {"unit": "Record", "noiseMultiplier": 2, "maxEpsilon": 100} | changes}


def private_config(**values: Any) -> ClientConfig:
    return a_config(**{"privacy": privacy(), "device": "CPU"} | values)


def a_site(folder: Path, *, epsilon: float = 8, allow: tuple[str, ...] = (), **entry: Any) -> SitePolicy:
    """Write 50 patients, and return a policy that demands noise for them."""
    rows = [f"{number % 7},{number % 5 - 2},{number % 2}" for number in range(50)]
    (folder / "patients.csv").write_text("\n".join(["age,marker,outcome", *rows]), encoding="utf-8")
    return SiteFile.model_validate(
        {
            "data": {"patients": {"path": str(folder / "patients.csv"), "label": "outcome", "classes": 2} | entry},
            "trainers": ["builtin:softmax", "builtin:logistic"],
            "statistics": {},
            "require": {"recordPrivacy": {"patients": {"epsilon": epsilon, "allow": allow}}},
        }
    )


def started(config: ClientConfig, state: Path | None, *, is_new: bool = True) -> Loaded:
    job = load_job(config, Settings(state_dir=state))
    admit(job, may_create_ledger=is_new)
    return job


def joined(site: SitePolicy, state: Path, **values: Any) -> Loaded:
    return started(permitted(site, private_config(**{"data": {"name": "patients"}} | values)), state)


def base_of(job: Loaded) -> LoadedModel:
    return LoadedModel(digest=DIGEST, round=0, params=job.trainer.init(0))


def train_once(job: Loaded, base: LoadedModel | None = None, **training: Any) -> EncodedUpdate:
    task = TrainTask(config=training, must_read=TRAINING_FIELDS)
    return train_for(job, base or base_of(job), 1, task, TrainingProgress())


def arrays_of(update: EncodedUpdate) -> dict[str, np.ndarray]:
    return decode(b"".join(update.blocks))[0]


def vector_of(update: EncodedUpdate) -> np.ndarray:
    return np.concatenate([array.ravel() for array in arrays_of(update).values()]).astype(np.float64)
