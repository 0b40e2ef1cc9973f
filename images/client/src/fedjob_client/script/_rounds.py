"""The loop of a script: a plain range if it runs alone, and the job's rounds if a client has started it."""

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Literal

from fedjob_client.script._context import context
from fedjob_client.script._round import Round


def rounds(
    model: Any,
    *,
    keep: Sequence[Any] = (),
    evaluate: Callable[[], Mapping[str, Any]] | None = None,
    alone: int = 1,
    shared: Literal["all", "trainable"] | None = None,
    also_shared: Sequence[str] = (),
) -> Iterator[Round]:
    """Return the rounds in which this client trains, in place of ``range(epochs)``.

    Each pass begins with the job's model in ``model``, with ``keep`` as the last pass has left it, and with seeded
    random generators. It has to call `Round.report`. In a job the loop never ends, so the code after it does not run.

    Args:
        model: A `torch.nn.Module`, also a compiled or distributed one; or a dict of NumPy arrays.
        keep: All else that lasts from round to round: objects with ``state_dict`` and ``load_state_dict``, dicts,
            lists, tensors, arrays and random generators.
        evaluate: Measures ``model`` when the job evaluates, and returns the metrics with ``num_examples``.
        alone: The number of passes if the script runs without a job.
        shared: As for `TorchTrainer`. Default: ``"trainable"`` for a module with PEFT's adapters, otherwise ``"all"``.
        also_shared: Patterns of further tensors to share, as for `TorchTrainer`.
    """
    if not isinstance(keep, list | tuple):
        raise TypeError(f"keep is a {type(keep).__name__}; pass a list, as in keep=[optimizer]")
    if not (evaluate is None or callable(evaluate)):
        raise TypeError(f"evaluate is a {type(evaluate).__name__}; pass the function itself, without calling it")
    if not context().is_federated:
        return map(Round, range(alone))
    from fedjob_client.script._session import job_rounds  # noqa: PLC0415 - slow, and only for jobs

    return job_rounds(model, keep, evaluate, shared, also_shared)
