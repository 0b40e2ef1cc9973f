"""Let a training change buffers that nothing depends on, such as notes and counters.

A restarted client, a host and the evaluator all begin with the buffers of ``make_model``. That is harmless only if no
training or prediction reads the values that an earlier training has left. Comparing results would miss a counter that
takes effect at a threshold, so the values are followed.

`TorchTrainer` calls `ScratchBuffers.admit` after each training, with the changed tensors that the job's model does not
keep. At the first change of a buffer, a throwaway *twin* of the trainer repeats the training and an evaluation under
taint tracking: the *rehearsal*. If the buffer is read there, or in a later training, that training fails.
"""

import logging
import random
import shutil
import tempfile
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, nullcontext
from dataclasses import replace
from pathlib import Path
from typing import Any, TypeAlias, TypeVar

import numpy as np
import torch

from fedjob_client._gpu import code_of
from fedjob_client.errors import Cancelled, GpuFailedError, one_line
from fedjob_client.torch._taint import InnerOperations, Taint
from fedjob_client.torch._tensor_roles import lost_error
from fedjob_client.trainer import ClientContext, EvalConfig, Params, TrainConfig
from fedjob_protocol._codes.errors import shortened
from fedjob_protocol._numerics.halves import widened

Result = TypeVar("Result")
MakeTwin: TypeAlias = Callable[[ClientContext, "ScratchBuffers"], Any]

_log = logging.getLogger(__name__)


class ScratchBuffers:
    """The changing buffers of a trainer's class that were found to be unread. A host's clients share it."""

    def __init__(self, keys: Iterable[str] = (), *, is_rehearsal: bool = False) -> None:
        self._keys = set(keys)
        self._is_rehearsal = is_rehearsal

    def watched(self, trainer: Any, fit: Callable[[TrainConfig], Result]) -> Callable[[TrainConfig], Result]:
        """Wrap a training loop, so that it raises `TrainerError` if it reads a buffer that was admitted as unread."""
        return self._refusing_reads(trainer)(fit) if self._keys else fit

    def admit(
        self, trainer: Any, make_twin: MakeTwin, changed: Sequence[str], params: Params, config: TrainConfig
    ) -> None:
        """Raise `TrainerError` unless the ``changed`` tensors are unread buffers. New ones need a rehearsal."""
        new = [key for key in changed if key not in self._keys]
        if not new:
            return
        admissible = {} if self._is_rehearsal else _buffers(trainer)  # a rehearsal must not start another
        if inadmissible := [key for key in new if key not in admissible]:
            raise lost_error(inadmissible)
        rehearsal = ScratchBuffers(self._keys.union(new), is_rehearsal=True)
        with isolated(trainer.context) as context:
            # A user's evaluate may change them.
            copies = {name: np.array(widened(array)) for name, array in params.items()}
            rehearsal.rehearse(make_twin(context, rehearsal), copies, config)
        self._keys.update(new)
        _log.info("the training changes %s, which the model neither reads nor keeps", shortened(new, 10))

    def rehearse(self, twin: Any, params: Params, config: TrainConfig) -> None:
        """Train, evaluate and predict with a trainer that is thrown away."""
        inputs: dict[str, Any] = {}
        forward = twin.model.forward

        def noting(*arguments: Any, **named: Any) -> Any:
            inputs.update(arguments=arguments, named=named)
            return forward(*arguments, **named)

        vars(twin.model)["forward"] = noting  # keeps the last inputs for the uses below; TorchScript allows no hooks
        twin.train(dict(params), config.model_copy(update={"on_epoch": lambda *_: None}))
        twin.model.eval()
        uses = (
            lambda: twin.evaluate(params, EvalConfig(round=config.round)),
            lambda: forward(*inputs["arguments"], **inputs["named"]),
            lambda: twin.outputs(*inputs["arguments"]),
        )
        have_run = [self._check_use(twin, use) for use in uses]
        if not any(have_run):  # then nothing shows that predictions do without the buffers
            raise lost_error(sorted(self._keys))

    def _check_use(self, twin: Any, use: Callable[[], object]) -> bool:
        """Return whether the trainer supports a use of its model; raise `TrainerError` if that reads a buffer."""
        with self._refusing_reads(twin) as taint, torch.no_grad():
            try:
                sources = taint.sources(use())
            except Exception as error:
                if isinstance(error, Cancelled | GpuFailedError) or code_of(error) is not None:
                    raise
                _log.debug("skipping a use of the model: %s", one_line(error))  # such as without held-out examples
                return False
            taint.read |= sources
        return True

    @contextmanager
    def _refusing_reads(self, trainer: Any) -> Iterator[Taint]:
        """Raise `TrainerError` if the block reads one of the buffers, or carries its values into another tensor."""
        taint = Taint({key: value for key, value in _buffers(trainer).items() if key in self._keys})
        inner = InnerOperations(taint) if self._is_rehearsal else nullcontext()
        with taint, inner:
            yield taint
        kept = [value for key, value in _buffers(trainer).items() if key not in self._keys]
        if read := taint.read | taint.sources([*trainer.model.parameters(), *kept]):
            raise lost_error(sorted(read))


def _buffers(trainer: Any) -> dict[str, Any]:
    return dict(trainer.model.named_buffers(remove_duplicate=False))


@contextmanager
def isolated(context: ClientContext) -> Iterator[ClientContext]:
    """Yield a context with a copy of the client's files, and restore the generators afterwards."""
    python = random.getstate()
    numpy = np.random.get_state()  # noqa: NPY002 - the global generator is used by other code
    devices = [torch.cuda.current_device()] if torch.cuda.is_initialized() else []
    with tempfile.TemporaryDirectory(prefix="fedjob-twin-") as folder, torch.random.fork_rng(devices):
        if context.state_folder and context.state_folder.is_dir():
            shutil.copytree(context.state_folder, folder, dirs_exist_ok=True)
        try:
            yield replace(context, state_folder=Path(folder) if context.state_folder else None)
        finally:
            random.setstate(python)
            np.random.set_state(numpy)  # noqa: NPY002
