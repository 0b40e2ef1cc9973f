"""Settings of the libraries' trainers that cannot work in a job, each with its reason and remedy."""

import os
from collections.abc import Iterable, Iterator
from types import ModuleType
from typing import Any, Final

from fedjob_client.errors import _MisuseError

SHARDS: Final = "divides the model in a way that no job supports; remove it, or use FSDP2"
RESUMES: Final = "would resume one client alone; remove it, since a job resumes by itself"
STOPS: Final = "would stop one client while the job goes on; remove it, and set spec.stop in the manifest"
SEARCHES: Final = "repeats the training with other settings; run it without a job, and set the result in the script"
REPLACES: Final = "would replace the global model with weights of its own; remove it"
RESHAPES: Final = "changes which weights are trained, which is fixed in a job; freeze or prune them before the training"
UNKEPT: Final = "has state that a restart would lose; remove it"

MODEL_PARALLEL: Final = ("tp_size", "cp_size", "sp_size", "ep_size", "pp_size")
"""The numbers of ranks in the layouts of accelerate and transformers that do not just divide the data."""
LIGHTNING_CALLBACKS: Final = {
    "BaseFinetuning": RESHAPES,
    "BatchSizeFinder": SEARCHES,
    "EarlyStopping": STOPS,
    "LearningRateFinder": SEARCHES,
    "ModelPruning": RESHAPES,
    "StochasticWeightAveraging": REPLACES,
    "WeightAveraging": REPLACES,
}


def refuse(problems: Iterable[str]) -> None:
    """Raise one `TrainerError` for all problems, if there are any."""
    if text := ". ".join(problems):
        raise _MisuseError(f"script.federate: {text}")


def stopped() -> _MisuseError:
    """Return the error for a loop that the script has told to stop."""
    return _MisuseError(f"script.federate: a callback or hook has asked to end the training, which {STOPS}")


def of_transformers(library: ModuleType, trainer: Any, checkpoint: Any, trial: Any) -> Iterator[str]:
    """Yield the problems of a trainer of transformers or TRL, and of the arguments of its ``train``."""
    args = trainer.args
    callbacks = trainer.callback_handler.callbacks
    fsdp_version = getattr(getattr(trainer.accelerator.state, "fsdp_plugin", None), "fsdp_version", None)
    layouts = (args.parallelism_config, getattr(getattr(trainer.model, "config", None), "distributed_config", None))
    is_model_parallel = any((getattr(layout, size, 1) or 1) > 1 for layout in layouts for size in MODEL_PARALLEL)
    # GRPO and RLOO hold their completions in memory for this many batches.
    batches_per_generation = (getattr(args, "steps_per_generation", None) or 1) * getattr(args, "num_iterations", 1)
    found = {
        f"DeepSpeed {SHARDS}": trainer.is_deepspeed_enabled,
        f"FSDP 1 {SHARDS}": trainer.is_fsdp_enabled and fsdp_version != 2,
        f"tensor, context, expert or pipeline parallelism {SHARDS}": is_model_parallel,
        f"resume_from_checkpoint {RESUMES}": checkpoint,
        f"enable_jit_checkpoint {RESUMES}": args.enable_jit_checkpoint,
        f"EarlyStoppingCallback {STOPS}": any(isinstance(each, library.EarlyStoppingCallback) for each in callbacks),
        f"hyperparameter_search {SEARCHES}": trial is not None,
        f"auto_find_batch_size {SEARCHES}": args.auto_find_batch_size,
        f"a layerwise optimizer {UNKEPT}": "layerwise" in args.optim,
        f"sync_ref_model {UNKEPT}": getattr(args, "sync_ref_model", False),
        f"use_vllm {UNKEPT}": getattr(args, "use_vllm", False),
    }
    yield from (problem for problem, is_found in found.items() if is_found)
    if args.load_best_model_at_end:
        yield "load_best_model_at_end would choose among one client's models; remove it, and set spec.objective"
    if args.push_to_hub:
        yield "push_to_hub would publish one client's model; remove it, and publish the result of `fedjob model pull`"
    if args.gradient_accumulation_steps % batches_per_generation:
        yield (
            "completions would be reused across rounds; make gradient_accumulation_steps a multiple of "
            f"steps_per_generation times num_iterations, which is {batches_per_generation}"
        )
    yield from _of_processes(args.world_size, "without GPUs, set use_cpu=True")


def of_lightning_strategy(library: ModuleType, trainer: Any) -> Iterator[str]:
    """Yield the problems that have to be found before ``fit`` starts processes."""
    strategy = trainer.strategy
    kinds = library.strategies
    is_known = isinstance(strategy, kinds.SingleDeviceStrategy | kinds.DDPStrategy | kinds.ModelParallelStrategy)
    if not is_known or isinstance(strategy, kinds.DeepSpeedStrategy):
        yield f"{type(strategy).__name__} {SHARDS}"
    elif isinstance(strategy.launcher, kinds.launchers._MultiProcessingLauncher):  # noqa: SLF001 - it has no other mark
        yield "the strategy spawns or forks processes; use strategy='ddp', and set the group's torchrunProcesses"
    else:
        processes = trainer.num_devices * trainer.num_nodes
        yield from _of_processes(processes, "set devices to the group's torchrunProcesses, and num_nodes to its nodes")


def of_lightning(library: ModuleType, trainer: Any) -> Iterator[str]:
    """Yield the problems of a trainer of Lightning whose ``fit`` has begun."""
    for callback in trainer.callbacks:
        for name, problem in LIGHTNING_CALLBACKS.items():
            if isinstance(callback, getattr(library.callbacks, name, ())):
                yield f"{type(callback).__name__} {problem}"
        if isinstance(callback, library.callbacks.Timer) and callback.time_remaining() is not None:
            yield f"max_time {STOPS}"
    if getattr(trainer, "_val_check_time_interval", None):
        yield "val_check_interval is a time, so no two runs would be equal; give it in batches"
    if trainer.fast_dev_run:
        yield "fast_dev_run would train on a few batches only; remove it, and test with `fedjob check`"
    if trainer.reload_dataloaders_every_n_epochs:
        yield f"reload_dataloaders_every_n_epochs {UNKEPT}, and change the dataset in on_train_epoch_start"


def of_endless_epoch(trainer: Any) -> Iterator[str]:
    """Yield the problems of a trainer of Lightning whose epoch never ends, since its data are a stream."""
    if trainer.lightning_module.automatic_optimization and any(
        config.interval == "epoch" for config in trainer.lr_scheduler_configs
    ):
        yield "a stream has no epochs for a schedule; give it the interval 'step', or set limit_train_batches"


def _of_processes(used: int, remedy: str) -> Iterator[str]:
    started = int(os.environ.get("WORLD_SIZE", "1"))
    if used != started:
        yield f"the trainer's number of processes is {used}, but the client has started {started}; {remedy}"
