"""The files of a job's last rounded steps, beside its checkpoints.

They only save traffic: a client that finds none, or one that does not fit, downloads the model. So the manifest does
not name them, and standbys do not copy them.
"""

import logging
from itertools import chain
from pathlib import Path
from typing import Final

from fedjob_aggregator._storage.disk import Disk
from fedjob_protocol._numerics.rounded_step import STEP_KEY, StepHeader
from fedjob_protocol._numerics.tensors import header_bytes
from fedjob_protocol._steps.holding_back import RoundedStep
from fedjob_protocol.aggregator_api import CHECKPOINT_FOLDER

MOST_STEPS: Final = 8

_log = logging.getLogger(__name__)


def step_file(folder: Path, round_number: int) -> Path:
    """Return the file of the step that ends in a round."""
    return folder / CHECKPOINT_FOLDER / f"step-{round_number:06d}"


def keep_step(folder: Path, round_number: int, step: RoundedStep, header: StepHeader, model_bytes: int) -> None:
    """Write a round's step, and remove older ones until all together are smaller than a model."""
    count = max(min(model_bytes // step.schema.total_bytes, MOST_STEPS), 1)
    kept = {step_file(folder, number) for number in range(round_number - count + 1, round_number)}
    file = step_file(folder, round_number)
    head = header_bytes(step.schema, {STEP_KEY: header.model_dump_json(by_alias=True)})
    try:
        for other in set(file.parent.glob("step-*")) - kept:
            other.unlink()
        Disk().write_new(file, chain([memoryview(head)], step.data()))
    except OSError as error:
        _log.warning("cannot keep the step of round %d, so clients download the whole model: %s", round_number, error)
