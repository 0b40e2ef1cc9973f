"""Measure the memory of a client, so that a local run knows how many clients fit on this machine and its GPUs.

As a program, it reads a `NeedQuestion` and prints a `Need`. The *twin* is the second trainer of ``localBaseline``.

The trainer gets a temporary state folder, and only our own loop trains: a user's may write files or log to a tracker.
"""

import gc
import importlib
import os
import sys
import tempfile
from contextlib import redirect_stdout, suppress
from functools import partial
from itertools import islice
from pathlib import Path
from typing import Any, Final

from fedjob_client._files.folders import in_copy, trial_folder
from fedjob_client.settings import Settings, prepare_environment
from fedjob_protocol._messages.memory_probe import CONTEXT_BYTES, Need, NeedQuestion
from fedjob_protocol._runtime.gpu_pool import trial_variables
from fedjob_protocol._runtime.process import log_to_stderr
from fedjob_protocol.config import Device
from fedjob_protocol.training import TrainingConfig

STEPS: Final = 2
"""The second one has the optimizer's state beside its activations."""
MODELS_IN_TRANSFER: Final = 2
"""A client also holds the download and its encoded update."""
MODELS_IN_TRAINING: Final = 6
"""Copies of the model assumed for a loop that is not run: weights, gradient, two moments, result and difference."""
MODELS_ALONE: Final = 2
"""Further copies of the model with ``localBaseline``: the client's own model before and after a round."""
MARGIN: Final = 1.1
"""The factor that allows for batches that are larger than the first ones, and for the allocator's gaps."""


def measure(question: NeedQuestion) -> Need:
    """Create the client's trainer in this process, and take a few steps if that is possible."""
    # Imported here, because they import NumPy, which then reads its number of threads.
    from fedjob_client._checks.trial_steps import _survey  # noqa: PLC0415
    from fedjob_client._program.loading import JobLoader  # noqa: PLC0415
    from fedjob_client._training.wrappers import script_of  # noqa: PLC0415

    for name in question.libraries:
        importlib.import_module(name)
    config = question.config
    _, library_bytes = _private_bytes(os.getpid())  # not counted for each client
    with tempfile.TemporaryDirectory(prefix="fedjob-need-", ignore_cleanup_errors=True) as folder:
        loader = JobLoader(config, Settings(state_dir=Path(folder)))
        job = loader.load(config)
        job.call(config.index, _survey)
        trainer = job.inner
        model_bytes, has_stepped = _exercise(trainer, question.training, config.seed)
        twin = None if job.load_twin is None else job.load_twin(None, None)  # for no particular columns or step
        if twin is not None:
            twin.call(config.index, _survey)
            _exercise(twin.inner, question.training, config.seed)
    gc.collect()
    ranks = sys.modules.get("fedjob_client.torch._ranks.processes")
    processes = [os.getpid(), *(ranks.processes().ids if ranks else ())]
    script = script_of(trainer)
    script_processes = script.processes.ids if script else []
    peaks, present_sizes = zip(*map(_private_bytes, processes + script_processes), strict=True)
    peak = sum(peaks) - library_bytes
    resting = sum(present_sizes) - library_bytes
    in_transfer = MODELS_IN_TRANSFER * model_bytes
    num_trainers = 2 if twin else 1
    unmeasured = 0 if has_stepped else num_trainers * MODELS_IN_TRAINING * model_bytes
    for_baseline = MODELS_ALONE * model_bytes if config.baseline else 0
    return Need(
        peak_bytes=int(MARGIN * (max(peak, resting + unmeasured) + in_transfer + for_baseline)),
        resting_bytes=int(MARGIN * (resting + in_transfer)),
        gpu_bytes=0 if config.device is Device.CPU else _gpu_bytes(trainer, unmeasured),
        gpus=len(script_processes or processes),
        can_share=loader.hosting_problem is None,
    )


def _exercise(trainer: Any, training: TrainingConfig, seed: int) -> tuple[int, bool]:
    """Return the bytes of the job's model, and whether the default loop of `TorchTrainer` could take its steps."""
    from fedjob_client._adapter import adapter_of  # noqa: PLC0415 - imports NumPy
    from fedjob_client.trainer import TrainConfig  # noqa: PLC0415

    module = sys.modules.get("fedjob_client.torch._trainer")
    if module is None or not isinstance(trainer, module.TorchTrainer):
        return sum(array.nbytes for array in trainer.init(seed).values()), False
    params = module._arrays(adapter_of(trainer).module_tensors())  # noqa: SLF001 - init would create a second module
    size = sum(array.nbytes for array in params.values())
    batches_per_step = min(training.gradient_accumulation or 1, 2)
    short = {"epochs": 1, "local_steps": None, "gradient_accumulation": batches_per_step}
    config = TrainConfig(**dict(training) | short, round=1)
    make_loader = trainer.make_loader
    vars(trainer)["make_loader"] = lambda *arguments: islice(make_loader(*arguments), STEPS * batches_per_step)
    with suppress(Exception):  # an own loop may need neither make_loader nor forward; other faults show in the job
        update = module.TorchTrainer.train_with(trainer, partial(module.TorchTrainer.fit, trainer), params, config)
        return size, update.num_examples > 0
    return size, False


def _private_bytes(process: int) -> tuple[int, int]:
    """Return the peak and the present memory of a process, without the files that it shares with others."""
    with suppress(OSError, KeyError):
        lines = Path(f"/proc/{process}/status").read_text(encoding="utf-8").splitlines()
        entries = [line.split(":", 1) for line in lines if line.endswith(" kB")]  # such as "VmRSS:  5120 kB"
        sizes = {name: int(value.removesuffix(" kB")) * 1024 for name, value in entries}
        return sizes["VmHWM"] - sizes["RssFile"], sizes["VmRSS"] - sizes["RssFile"]  # HWM is the high-water mark
    # macOS tells only this process's peak, which then stands for each rank. On Windows the import fails.
    resource = importlib.import_module("resource")
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * (1 if sys.platform == "darwin" else 1024)
    return peak, peak


def _gpu_bytes(trainer: Any, unmeasured: int) -> int:
    torch = sys.modules.get("torch")
    if torch is None or not torch.cuda.is_available() or getattr(trainer, "backend", "gpu") != "gpu":
        return 0
    reserved = max(map(torch.cuda.max_memory_reserved, range(torch.cuda.device_count())))
    return CONTEXT_BYTES + int(MARGIN * max(reserved, unmeasured))


def main() -> None:
    """Run the program."""
    log_to_stderr("error")
    prepare_environment(os.environ)
    question = NeedQuestion.model_validate_json(sys.stdin.read())
    os.environ.update(trial_variables(os.environ, question.gpus, question.config.torchrun_processes))
    with redirect_stdout(sys.stderr), trial_folder(question.config):
        need = measure(question.model_copy(update={"config": in_copy(question.config)}))
    sys.stdout.write(f"\n{need.model_dump_json(by_alias=True)}\n")  # a trainer's own output may lack its last newline


if __name__ == "__main__":
    main()
