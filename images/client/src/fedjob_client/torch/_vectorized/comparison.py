"""Compare a replayed step with the trainer's own. This catches what neither a recording nor a walk can see."""

from typing import Any, Final

import torch

from fedjob_client.torch._loop import on_device
from fedjob_client.torch._vectorized.batches import copied, described, watched_epoch
from fedjob_client.torch._vectorized.layout import Layout
from fedjob_client.torch._vectorized.program import Ref, block_of
from fedjob_client.torch._vectorized.recording import Library, generators_restored, step_of
from fedjob_client.torch._vectorized.refusals import refusal
from fedjob_client.torch._vectorized.replay import Replay
from fedjob_client.torch.trainer import _NOTHING_TO_SHUFFLE

TOLERANCE: Final = 0.02
"""Of the length of all gradients. A GPU may compute convolutions with 10 bits in one run, and with 23 in the other."""


def compare(trainer: Any, layout: Layout, library: Library, batch_size: int) -> bool:
    """Raise `SettingsError` if the first batch of a trainer is replayed wrongly. Return whether it has one."""
    with generators_restored(trainer.device):
        try:
            loader = trainer.make_loader("train", batch_size, torch.Generator().manual_seed(0))
            batch = next(watched_epoch(loader, trainer.model), None)
        except ValueError as error:
            if not str(error).endswith(_NOTHING_TO_SHUFFLE):
                raise
            batch = None
        if batch is None:
            return False
        layout.check_loaded(trainer.model)
        trainer.model.train()
        return _compare(trainer, layout, library, copied(on_device(trainer.device, batch)), trainer.count(batch))


def _compare(trainer: Any, layout: Layout, library: Library, batch: Any, rows: int) -> bool:
    reach = library.code.reach(trainer)
    tensors: list[Any] = []
    recording, again = (library.record(trainer, layout, reach, batch, rows) for _ in range(2))
    program = recording.program
    if again.program.key != program.key:
        raise refusal("forward, loss or metrics does something else in each call with the same batch")
    if program.is_skipped:
        return False
    described(batch, tensors)
    with generators_restored(trainer.device), torch.no_grad():
        inputs = [*tensors, *(reach.tensors[number] for number in recording.constants)]
        inputs += [draw.ref.empty().copy_(draw.run()) for draw in program.draws]
        replay = Replay.of(program, layout.refs, is_wide=False, descends=False)
        bound = replay.bind([block.clone() for block in layout.start])
        gradients, metrics = replay.run(bound, list(map(block_of, inputs)), 0.0)
    state, buffers = layout.tensors(trainer.model), [(item, item.clone()) for item in trainer.model.buffers()]
    expected, loss, measure = step_of(trainer, [state[slot] for slot in layout.learned], batch)
    numbers = {"loss": loss, **measure()}
    for item, value in buffers:
        item.detach().copy_(value)
    own = {slot: item for slot, item in zip(layout.learned, expected, strict=True) if item is not None}
    blocks = [block_of(layout.refs[slot].empty().copy_(item)) for slot, item in own.items()]
    is_equal = own.keys() == gradients.keys() and _are_close(list(gradients.values()), blocks)
    named = [numbers[name].double() for name, value in program.metrics.items() if isinstance(value, Ref)]
    if not (is_equal and _are_close(metrics[:1], named[:1])):  # a tie may turn a metric such as the accuracy
        raise refusal("a recorded step gives another loss or other gradients than the trainer's own")
    return True


def _are_close(found: list[Any], expected: list[Any]) -> bool:
    pairs = zip(found, expected, strict=True)
    distance = sum(float((one.reshape(-1) - other.reshape(-1)).norm()) ** 2 for one, other in pairs)
    length = sum(float(item.norm()) ** 2 for item in expected)
    return not distance > TOLERANCE**2 * length + 1e-10  # a model that has diverged is reported elsewhere
