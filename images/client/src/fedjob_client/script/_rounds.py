"""The loop of a script: a plain range if it runs alone, and the job's rounds if a client has started it."""

import sys
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any, Literal

from fedjob_client.script._context import context
from fedjob_client.script._round import Round


def rounds(  # noqa: PLR0913 - named options
    model: Any,
    *,
    keep: Sequence[Any] = (),
    evaluate: Callable[[], Mapping[str, Any]] | None = None,
    alone: int = 1,
    start: int = 0,
    class_to_idx: Mapping[str, int] | None = None,
    shared: Literal["all", "trainable"] | None = None,
    also_shared: Sequence[str] = (),
    independent: Sequence[Any] = (),
) -> Iterator[Round]:
    """Return the rounds in which this client trains, in place of ``range(epochs)``.

    Each pass begins with the job's model in ``model``, with ``keep`` as the last pass has left it, and with seeded
    random generators. It has to call `Round.report`. In a job the loop never ends, so the code after it does not run.

    Args:
        model: A `torch.nn.Module`, also a compiled or distributed one; or a dict of NumPy arrays.
        keep: All else that lasts from round to round: objects with ``state_dict`` and ``load_state_dict``, dicts,
            lists, tensors, arrays, random generators, and the names of variables with a number or a text.
        evaluate: Measures ``model`` when the job evaluates, and returns the metrics with ``num_examples``.
        alone: The number of passes if the script runs without a job.
        start: The loop's variable in round 1. Pass 1 in place of ``range(1, epochs + 1)``.
        class_to_idx: The numbers of the client's classes or words. The job fails if two clients contradict each other.
        shared: As for `TorchTrainer`. Default: ``"trainable"`` for a module with PEFT's adapters, otherwise ``"all"``.
        also_shared: Patterns of further tensors to share, as for `TorchTrainer`, and of constants for which the job's
            values count, whichever this client has created.
        independent: Modules or tensors that equal ``model`` before the loop, and are meant to keep these values in a
            job with ``initFrom``, such as a teacher that is the pretrained base.
    """
    if not isinstance(keep, list | tuple):
        raise TypeError(f"keep is a {type(keep).__name__}; pass a list, as in keep=[optimizer]")
    if not (evaluate is None or callable(evaluate)):
        raise TypeError(f"evaluate is a {type(evaluate).__name__}; pass the function itself, without calling it")
    if not context().is_federated:
        return (Round(index, start=start) for index in range(alone))
    from fedjob_client.script._model import Sharing  # noqa: PLC0415
    from fedjob_client.script._session import Declared, job_rounds  # noqa: PLC0415 - slow, and only for jobs
    from fedjob_client.script._variables import watch_names, with_variables  # noqa: PLC0415

    frame = sys._getframe(1)  # noqa: SLF001 - documented
    declared = Declared(evaluate, start, class_to_idx, watch_names(model, frame))
    return job_rounds(model, with_variables(keep, frame), declared, Sharing(shared, also_shared, independent))
