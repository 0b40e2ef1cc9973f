"""Choose the adapter for a library's trainer."""

import sys
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, Literal

from fedjob_client.script._context import context
from fedjob_client.script._round import Round
from fedjob_client.script._rounds import rounds

LIGHTNING_PACKAGES: Final = ("lightning.pytorch", "pytorch_lightning")


def federate(
    trainer: Any,
    *,
    keep: Sequence[Any] = (),
    class_to_idx: Mapping[str, int] | None = None,
    shared: Literal["all", "trainable"] | None = None,
    also_shared: Sequence[str] = (),
    independent: Sequence[Any] = (),
) -> None:
    """Make the next ``trainer.train()`` or ``trainer.fit(...)`` train the rounds of the job. Alone, do nothing.

    A round lasts for the manifest's ``training.epochs`` or ``training.localSteps``. Optimizer, schedule and gradient
    scaler continue across rounds and restarts, and the trainer's validation data evaluate the global model. In a job,
    ``train`` and ``fit`` do not return. The job shares all that the optimizer trains, also the weights of a loss.

    Args:
        trainer: A ``Trainer`` of transformers, TRL or Lightning.
        keep: Further state that the training changes, as for `rounds`.
        class_to_idx: As for `rounds`. Default: the ``label2id`` of the model's ``config``.
        shared: As for `rounds`.
        also_shared: As for `rounds`.
        independent: As for `rounds`.

    Raises:
        TypeError: The trainer is of another library.
    """
    if not isinstance(keep, list | tuple):
        raise TypeError(f"keep is a {type(keep).__name__}; pass a list, as in keep=[counters]")
    client = context()
    if not client.is_federated:
        return
    from fedjob_client.script._variables import with_variables  # noqa: PLC0415 - only for jobs

    keep = with_variables(keep, sys._getframe(1))  # noqa: SLF001 - documented

    def start(model: Any, state: list[Any], evaluate: Any, loaders: Sequence[Any]) -> Iterator[Round]:
        from fedjob_client.script._frameworks.beside import with_weights_beside  # noqa: PLC0415 - only for jobs
        from fedjob_client.script._frameworks.labels import labels_of  # noqa: PLC0415
        from fedjob_client.script._reference import named_reference  # noqa: PLC0415

        return rounds(
            with_weights_beside(model, trainer, state),
            keep=[*keep, *state],
            evaluate=evaluate,
            class_to_idx=labels_of(model, loaders) if class_to_idx is None else class_to_idx,
            shared=shared,
            also_shared=also_shared,
            independent=[*independent, named_reference(trainer)],
        )

    if _is_trainer_of("transformers.trainer", trainer):
        from fedjob_client.script._frameworks import transformers_loop  # noqa: PLC0415 - imports the library

        transformers_loop.attach(trainer, start, client.name)
        return
    for package in LIGHTNING_PACKAGES:
        if _is_trainer_of(package, trainer):
            from fedjob_client.script._frameworks import lightning_loop  # noqa: PLC0415 - imports PyTorch

            lightning_loop.attach(sys.modules[package], trainer, start, client.name)
            return
    raise TypeError(
        f"script.federate takes a Trainer of transformers, TRL or Lightning, but got a {type(trainer).__name__}; "
        "for any other training loop, use script.rounds"
    )


def _is_trainer_of(module: str, trainer: Any) -> bool:
    return module in sys.modules and isinstance(trainer, sys.modules[module].Trainer)
