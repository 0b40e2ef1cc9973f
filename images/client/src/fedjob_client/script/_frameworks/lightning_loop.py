"""Federate a ``Trainer`` of Lightning, from the package ``lightning`` or ``pytorch_lightning``.

Lightning has no public way to set its counters or to validate within ``fit``, so the callback reaches into
``trainer.fit_loop``. `attach` refuses a version that lacks one of these names.
"""

import math
import re
import sys
from collections.abc import Callable
from functools import partial
from operator import attrgetter
from pathlib import PurePosixPath
from types import ModuleType
from typing import Any, Final

from torch import Tensor

from fedjob_client.errors import _MisuseError
from fedjob_client.script._forecast import ENDLESS_SCHEDULES
from fedjob_client.script._frameworks import refusals
from fedjob_client.script._frameworks.loaders import count_examples, has_length
from fedjob_client.script._frameworks.pacer import Pacer, Position, StartRounds, TrainingData
from fedjob_client.script._frameworks.schedule import Horizon
from fedjob_client.script._frameworks.streams import count_stream, is_stream

COUNTERS: Final = (
    "epoch_progress",
    "epoch_loop.batch_progress",
    "epoch_loop.scheduler_progress",
    "epoch_loop.automatic_optimization.optim_progress",
    "epoch_loop.manual_optimization.optim_step_progress",
)
INTERNALS: Final = (
    *COUNTERS,
    "_combined_loader",
    "_data_fetcher",
    "epoch_loop.val_loop._combined_loader",
    "epoch_loop.on_run_start",
    "on_advance_end",
)


def attach(library: ModuleType, trainer: Any, start: StartRounds, folder: str) -> None:
    """Make ``trainer.fit`` train the job's rounds, with its logs in a subfolder."""
    try:
        attrgetter(*INTERNALS)(trainer.fit_loop)
    except AttributeError as error:
        raise _MisuseError(f"script.federate does not know this Lightning ({error}); install version 2.6") from None
    refusals.refuse(refusals.of_lightning_strategy(library, trainer))
    _separate_output(library, trainer, folder)
    # The script may compute with max_epochs, so the number stays, and the loop ignores it.
    trainer.fit_loop.__class__ = type("EndlessFitLoop", (type(trainer.fit_loop),), {"done": False})
    callback = type("FederatedRounds", (_LightningRounds, library.Callback), {})
    trainer.callbacks.insert(0, callback(library, trainer, start))


def _separate_output(library: ModuleType, trainer: Any, folder: str) -> None:
    """Move the files to a subfolder, since clients that start together would all choose the same ``version_0``."""
    trainer._default_root_dir = f"{trainer.default_root_dir}/{folder}"  # noqa: SLF001 - it has no setter
    for logger in trainer.loggers:
        if isinstance(logger, library.loggers.CSVLogger | library.loggers.TensorBoardLogger):
            vars(logger).update(_name=str(PurePosixPath(logger.name, folder)), _experiment=None)


def _loaders(loop: Any) -> list[Any]:
    combined = loop._combined_loader  # noqa: SLF001 - the public properties return nested collections
    return [] if combined is None else list(combined.flattened)


def _is_unsized(loader: Any) -> bool:
    return is_stream(loader) and not has_length(loader)


def _count_examples(loaders: list[Any], limits: list[float], processes: int, purpose: str) -> int:
    """Count the examples of some loaders, without the share that a limit on their batches leaves out."""
    total = 0
    for loader, limit in zip(loaders, limits, strict=True):
        if _is_unsized(loader):
            total += count_stream(loader, limit) * processes
            continue
        examples = count_examples(loader, purpose)
        if limit < len(loader):
            batch_size = getattr(loader, "batch_size", None)
            per_batch = batch_size * processes if batch_size else examples / len(loader)
            examples = round(limit * per_batch)
        total += examples
    return total


def _stepped_schedules(trainer: Any) -> list[Any]:
    """Return the configurations of the schedules that Lightning steps by its counters."""
    configs = trainer.lr_scheduler_configs if trainer.lightning_module.automatic_optimization else []
    return [config for config in configs if not config.reduce_on_plateau]


class _LightningProgress:
    """The trainer's counters and metrics, and the state that its scaler, callbacks and data module declare."""

    def __init__(self, trainer: Any, position: Position) -> None:
        self._trainer = trainer
        self._position = position
        self.driven_schedules = [config.scheduler for config in _stepped_schedules(trainer)]
        self._parts = [*attrgetter(*COUNTERS)(trainer.fit_loop), trainer.precision_plugin, *trainer.callbacks]
        if trainer.datamodule is not None:
            self._parts.append(trainer.datamodule)

    def state_dict(self) -> dict[str, Any]:
        return {
            "parts": [part.state_dict() for part in self._parts],
            "epoch_loop": self._trainer.fit_loop.epoch_loop.on_save_checkpoint(),
            "position": dict(vars(self._position)),
            "metrics": dict(self._trainer.callback_metrics),
        }

    def load_state_dict(self, state: dict[str, Any]) -> None:
        for part, own in zip(self._parts, state["parts"], strict=True):
            if own:
                part.load_state_dict(own)
        self._trainer.fit_loop.epoch_loop.on_load_checkpoint(state["epoch_loop"])
        of_release_0_5 = Position(epoch=self._trainer.current_epoch, round=None)
        vars(self._position).update(state.get("position") or vars(of_release_0_5))
        # ReduceLROnPlateau steps by these, and an evaluation of the global model overwrites them.
        metrics = self._trainer.callback_metrics
        metrics.clear()
        metrics.update(state["metrics"])


class _LightningRounds:
    """The hooks of the callback that waits for the job between epochs."""

    _pacer: Pacer
    _data: TrainingData

    def __init__(self, library: ModuleType, trainer: Any, start: StartRounds) -> None:
        self._library = library
        self._trainer = trainer
        self._start = start
        self._validation = trainer.fit_loop.epoch_loop.val_loop
        self._has_begun = False
        self.position = Position()
        loop = trainer.fit_loop
        loop.epoch_loop.on_run_start = partial(self._begin_batches, loop.epoch_loop.on_run_start)
        loop.on_advance_end = partial(self._end_batches, loop.on_advance_end)

    def setup(self, trainer: Any, _module: Any, stage: str) -> None:
        if stage != "fit":
            return
        refusals.refuse(refusals.of_lightning(self._library, trainer))
        # Their checkpoints would hold one client's model.
        trainer.callbacks = [each for each in trainer.callbacks if each not in trainer.checkpoint_callbacks]

    def on_fit_start(self, trainer: Any, _module: Any) -> None:
        if trainer.ckpt_path is not None:  # it is not known in `setup`
            refusals.refuse([f"ckpt_path {refusals.RESUMES}"])

    def on_train_epoch_start(self, trainer: Any, _module: Any) -> None:
        if trainer.should_stop:
            raise refusals.stopped()
        if self._has_begun:
            self._pacer.end_epoch()
        else:
            self._pacer = self._join()
            self._has_begun = True
        self._pacer.begin_epoch()
        if trainer.current_epoch == 0:
            # For this epoch alone, Lightning uses an iterator from before the round's seeds.
            iter(trainer.fit_loop._data_fetcher)  # noqa: SLF001

    def on_train_batch_start(self, trainer: Any, _module: Any, _batch: Any, index: int) -> None:
        is_last = trainer.is_last_batch or index + 1 == trainer.num_training_batches
        if (index + 1) % trainer.accumulate_grad_batches and not is_last:
            return
        self._pacer.begin_step()
        if self._pacer.is_cut:
            fetcher = trainer.fit_loop._data_fetcher  # noqa: SLF001
            fetcher.done = True  # unlike a last batch, it steps no schedule
            fetcher.batches = []  # it has read these ahead from a stream

    def on_train_batch_end(self, trainer: Any, _module: Any, outputs: Any, *_: Any) -> None:
        loss = outputs.get("loss") if outputs else None
        if isinstance(loss, Tensor):
            # Lightning has divided the loss by the batches of a step.
            self._pacer.add_loss(loss.detach().float().mean() * trainer.accumulate_grad_batches)
            self._pacer.sample_loss()

    def _begin_batches(self, begin: Callable[[Any], None], fetcher: Any) -> None:
        """Count the batches of a continued epoch from where the last round has ended."""
        self._trainer.fit_loop.epoch_loop.batch_progress.current.increment_by(
            self.position.step * self._data.accumulation
        )
        begin(fetcher)

    def _end_batches(self, end_epoch: Callable[[], None]) -> None:
        """End an epoch only with its data. The means of its logs are not kept, so they begin anew with a round."""
        if self._pacer.is_cut:
            self._trainer._logger_connector.reset_results()  # noqa: SLF001
        else:
            end_epoch()

    def catch_up(self, steps: int, epochs: int, /) -> None:
        trainer = self._trainer
        loop = trainer.fit_loop
        loop.epoch_progress.increment_by(epochs)
        loop.epoch_loop.automatic_optimization.optim_progress.optimizer.step.total.increment_by(steps)
        loop.epoch_loop.manual_optimization.optim_step_progress.total.increment_by(steps * len(trainer.optimizers))
        for config in _stepped_schedules(trainer):
            count, reached = (
                (steps, trainer.global_step) if config.interval == "step" else (epochs, trainer.current_epoch)
            )
            for _ in range(reached // config.frequency - (reached - count) // config.frequency):
                trainer.lightning_module.lr_scheduler_step(config.scheduler, None)

    def _join(self) -> Pacer:
        trainer = self._trainer
        loaders = _loaders(trainer.fit_loop)
        batches = trainer.num_training_batches
        examples = None
        if not any(map(_is_unsized, loaders)):
            examples = _count_examples(loaders, [batches] * len(loaders), trainer.world_size, "training")
        if math.isinf(batches):
            refusals.refuse(refusals.of_endless_epoch(trainer))
        self._data = TrainingData(
            loaders=loaders,
            examples=examples,
            batches=min(batches, sys.maxsize),
            accumulation=trainer.accumulate_grad_batches,
            processes=trainer.world_size,
        )
        schedules = [config.scheduler for config in trainer.lr_scheduler_configs]
        kept = [*trainer.optimizers, *schedules, _LightningProgress(trainer, self.position)]
        evaluate = None
        if trainer.enable_validation:
            # Otherwise the first validation of this process would create the loaders, with a round's random numbers.
            self._validation.setup_data()
            evaluate = self._evaluate
        rounds = self._start(trainer.lightning_module, kept, evaluate, loaders)
        return Pacer(rounds, self._data, trainer.optimizers, self)

    def horizons(self) -> list[Horizon]:
        trainer = self._trainer
        configs = trainer.lr_scheduler_configs
        intervals = {config.interval for config in configs if not isinstance(config.scheduler, ENDLESS_SCHEDULES)}
        horizons = []
        if trainer.max_steps >= 0:
            horizons.append(Horizon(length=trainer.max_steps, used=trainer.global_step, setting="max_steps"))
        if trainer.max_epochs < 0 or not intervals:
            return horizons
        used = trainer.current_epoch * self._data.steps + self.position.step
        if intervals == {"step"} and trainer.lightning_module.automatic_optimization:
            used = trainer.global_step
        return [*horizons, Horizon(length=trainer.max_epochs * self._data.steps, used=used, setting="max_epochs")]

    def _evaluate(self) -> dict[str, Any]:
        trainer = self._trainer
        examples = _count_examples(
            _loaders(self._validation), trainer.num_val_batches, trainer.world_size, "validation"
        )
        trainer.validating = True
        results = self._validation.run()
        trainer.training = True
        logged = {name: float(value) for result in results for name, value in result.items()}
        return _without_prefixes(logged) | {"num_examples": examples}


def _without_prefixes(logged: dict[str, float]) -> dict[str, float]:
    """Rename ``val_loss`` or ``val/loss`` to ``loss``, unless two metrics would get the same name."""
    renamed = {re.sub(r"^val[_/]", "", name): value for name, value in logged.items()}
    return renamed if len(renamed) == len(logged) else logged
