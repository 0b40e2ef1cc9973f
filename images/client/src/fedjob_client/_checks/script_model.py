"""Tell in ``fedjob try`` whether a script trains and evaluates the job's model.

The script's process notices most faults itself, as it does in a job. This module adds the tests that take further
passes, or a second client.
"""

import tempfile
from functools import partial
from pathlib import Path
from typing import Any, Final

from fedjob_client._checks.script_restart import check_script_restart, delta_in_round, halfway
from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._program.loading import JobLoader
from fedjob_client._training.wrappers import script_of
from fedjob_client.errors import SettingsError
from fedjob_client.settings import trial_settings
from fedjob_client.trainer import Params
from fedjob_protocol._messages.trial import UNCHANGED_REMEDY, TrialOptions
from fedjob_protocol.config import ClientConfig
from fedjob_protocol.training import TrainingConfig

MAX_IDLE_ROUNDS: Final = 8
"""A warm-up, accumulating gradients or a gradient scaler may leave the model alone in the first rounds."""


def check_script(
    job: Loaded, base: Params, delta: Params, training: TrainingConfig, options: TrialOptions
) -> dict[str, Any]:
    """Return the verdicts for the trial's results, after round 1 has changed ``base`` by ``delta``.

    ``constants`` has the tensors that `check_buffers` should compare with those of a second client.

    Raises:
        SettingsError: The script never changes the model, or has undeclared state.
    """
    index = job.config.index
    if options.must_train and _is_zero(delta):
        job.call(index, partial(_check_changes, base, training), step=(2, 0))
    first = script_of(job.trainer)
    assert first is not None
    results: dict[str, Any] = check_script_restart(job, halfway(base, delta), training, options.last_round)
    constants = [name for name in first.ready.model.presets if name in delta and not delta[name].any()]
    if constants:
        results["constants"] = constants
        job.end_script()  # there may be no memory for it beside the script of `check_buffers`
        job.discard_trainer()
    return results


def check_buffers(config: ClientConfig, base: Params, training: TrainingConfig) -> None:
    """Train round 1 at a second client; raise `ScriptFaultError` if its constants differ from those of ``base``."""
    print(f"buffers: training {config.name}, to see whether it creates the same constants", flush=True)  # noqa: T201 - the output of the command
    with tempfile.TemporaryDirectory(prefix="fedjob-try-", ignore_cleanup_errors=True) as folder:
        job = JobLoader(config, trial_settings(Path(folder))).load(config)
        job.take_initial(base)
        try:
            job.call(config.index, lambda job: delta_in_round(job, base, training, 1), step=(1, 0))
        finally:
            job.end_script()


def _is_zero(delta: Params) -> bool:
    return not any(array.any() for array in delta.values())


def _check_changes(base: Params, training: TrainingConfig, job: Loaded) -> None:
    for number in range(2, MAX_IDLE_ROUNDS + 1):
        delta, examples = delta_in_round(job, base, training, number)
        if not examples or not _is_zero(delta):
            return
    raise SettingsError(f"the script has left its model unchanged in {MAX_IDLE_ROUNDS} rounds; {UNCHANGED_REMEDY}")
