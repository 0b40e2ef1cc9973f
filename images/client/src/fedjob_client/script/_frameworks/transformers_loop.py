"""Federate a ``Trainer`` of transformers, from which those of TRL inherit.

The trainer counts its epochs in a local variable, which begins at 0 in a restarted process and runs ahead when a round
is repeated. So the callback keeps the true number, and corrects the two places that it reaches: the loader's order and
``state.epoch``.
"""

import math
import sys
from pathlib import Path
from typing import Any, Final

import transformers
from transformers.trainer_callback import DefaultFlowCallback, ExportableState, TrainerCallback
from transformers.trainer_utils import SaveStrategy

from fedjob_client.script._frameworks import refusals
from fedjob_client.script._frameworks.loaders import count_examples, length_of, pin_epoch
from fedjob_client.script._frameworks.pacer import Pacer, StartRounds, TrainingData
from fedjob_client.script._frameworks.schedule import Horizon

ENDLESS_SCHEDULES: Final = ("constant", "constant_with_warmup", "inverse_sqrt", "reduce_lr_on_plateau", "greedy")
COUNTERS: Final = ("epoch", "global_step", "num_input_tokens_seen", "total_flos", "best_metric", "best_global_step")
PROCESS_METRICS: Final = ("_runtime", "_per_second", "_model_preparation_time", "_num_tokens")
"""Endings of the metrics that describe the process and not the model."""


def attach(trainer: Any, start: StartRounds, folder: str) -> None:
    """Make ``trainer.train`` train the job's rounds, with its output in a subfolder."""
    train = trainer.train
    plan = trainer.set_initial_training_values

    def federated_train(resume_from_checkpoint: Any = None, trial: Any = None, *others: Any, **named: Any) -> Any:
        refusals.refuse(refusals.of_transformers(transformers, trainer, resume_from_checkpoint, trial))
        output = Path(trainer.args.output_dir, folder)
        output.mkdir(parents=True, exist_ok=True)
        trainer.args.output_dir = str(output)
        trainer.args.save_strategy = SaveStrategy.NO  # its checkpoints would hold one client's model
        # Ours corrects the default flow, and the script's callbacks see the result.
        callbacks = trainer.callback_handler.callbacks
        callbacks.insert(0, callback)
        callbacks.sort(key=lambda each: not isinstance(each, DefaultFlowCallback))
        return train(None, None, *others, **named)

    def endless_plan(*arguments: Any, **named: Any) -> tuple[Any, ...]:
        callback.planned_epochs, *rest = plan(*arguments, **named)
        return (sys.maxsize, *rest)

    callback = _TransformersRounds(trainer, start)
    trainer.train = federated_train
    trainer.set_initial_training_values = endless_plan


class _TransformersProgress:
    """The trainer's counters, and the state that its callbacks declare."""

    def __init__(self, trainer: Any) -> None:
        self._trainer = trainer
        self.epoch = 0
        """Finished epochs of all rounds, including those that a round has cut short."""

    def state_dict(self) -> dict[str, Any]:
        return {
            "epoch": self.epoch,
            "counters": {name: getattr(self._trainer.state, name) for name in COUNTERS},
            "callbacks": [callback.state()["attributes"] for callback in self._callbacks()],
        }

    def load_state_dict(self, state: dict[str, Any]) -> None:
        self.epoch = state["epoch"]
        vars(self._trainer.state).update(state["counters"])
        for callback, attributes in zip(self._callbacks(), state["callbacks"], strict=True):
            vars(callback).update(attributes)

    def _callbacks(self) -> list[Any]:
        return [each for each in self._trainer.callback_handler.callbacks if isinstance(each, ExportableState)]


class _TransformersRounds(TrainerCallback):  # type: ignore[misc]
    """The callback that waits for the job between epochs."""

    _pacer: Pacer

    def __init__(self, trainer: Any, start: StartRounds) -> None:
        self.planned_epochs = 0
        self._trainer = trainer
        self._start = start
        self._progress = _TransformersProgress(trainer)
        self._has_own_schedule = trainer.lr_scheduler is not None
        self._has_begun = False
        self._logged_step = 0

    def on_train_begin(self, _args: Any, state: Any, _control: Any, **_: Any) -> None:
        state.num_train_epochs = self.planned_epochs

    def on_epoch_begin(self, _args: Any, state: Any, _control: Any, train_dataloader: Any, **_: Any) -> None:
        if self._has_begun:
            self._pacer.end_epoch()
        else:
            self._pacer = self._join(train_dataloader)
            self._has_begun = True
        self._pacer.begin_epoch(self._progress.epoch)
        # The trainer divides the loss by the steps since its last log, and the step may have jumped.
        self._logged_step = state.global_step
        self._trainer._globalstep_last_logged = state.global_step  # noqa: SLF001 - it has no setter

    def on_optimizer_step(self, *_: Any, **__: Any) -> None:
        self._pacer.begin_step()

    def on_step_end(self, _args: Any, state: Any, control: Any, **_: Any) -> None:
        if (unlogged := getattr(self._trainer, "_tr_loss", None)) is not None:  # the trainer may log only rarely
            self._pacer.sample_loss(unlogged, state.global_step - self._logged_step)
        # Rounding removes the trace that the trainer's own count leaves in the last digits.
        share = round(state.epoch % 1, 9) or 1.0
        state.epoch = self._progress.epoch + share
        if state.global_step >= state.max_steps:
            self._undo_last_step(state, control)
        if self._pacer.steps_left == 0:
            control.should_epoch_stop = True

    def on_epoch_end(self, _args: Any, _state: Any, control: Any, **_: Any) -> None:
        self._progress.epoch += 1
        control.should_log = True  # so that no loss is carried into the next round

    def on_log(self, _args: Any, state: Any, _control: Any, logs: dict[str, Any], **_: Any) -> None:
        if self._has_begun and "loss" in logs:
            self._pacer.add_loss(logs["loss"], state.global_step - self._logged_step)
            self._logged_step = state.global_step

    def on_train_end(self, *_: Any, **__: Any) -> None:
        raise refusals.stopped()

    @staticmethod
    def _undo_last_step(state: Any, control: Any) -> None:
        """Take back the stop and the final evaluation, which the default flow orders from the script's last step on."""
        control.should_training_stop = False
        if control.should_evaluate and state.global_step % state.eval_steps:
            control.should_evaluate = False

    def _join(self, loader: Any) -> Pacer:
        trainer = self._trainer
        examples = count_examples(loader, "training")
        steps = math.ceil(len(loader) / trainer.args.gradient_accumulation_steps)
        pin_epoch(loader, lambda: self._progress.epoch)
        kept = [trainer.optimizer, trainer.lr_scheduler, trainer.accelerator.scaler, self._progress]
        evaluate = None if trainer.eval_dataset is None else self._evaluate
        return Pacer(
            self._start(trainer.model, kept, evaluate, [loader]),
            TrainingData(loaders=[loader], examples=examples, steps=steps),
            [trainer.optimizer],
            self._horizons,
        )

    def _horizons(self) -> list[Horizon]:
        args = self._trainer.args
        state = self._trainer.state
        if args.lr_scheduler_type in ENDLESS_SCHEDULES and not self._has_own_schedule:
            return []
        setting = "max_steps" if args.max_steps > 0 else "num_train_epochs"
        return [Horizon(unit="steps", length=state.max_steps, used=state.global_step, setting=setting)]

    def _evaluate(self) -> dict[str, Any]:
        trainer = self._trainer
        given = trainer.eval_dataset
        datasets = given.values() if isinstance(given, dict) else [given]
        examples = sum(length_of(dataset, "validation") for dataset in datasets)
        metrics = {
            name.removeprefix("eval_"): value
            for name, value in trainer.evaluate().items()
            if name.startswith("eval_") and not name.endswith(PROCESS_METRICS)
        }
        return metrics | {"num_examples": examples}
