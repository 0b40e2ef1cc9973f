"""Train PyTorch clients by replaying their recorded steps: one client alone, or several in lockstep.

This is the inner loop of ``training.vectorize``. Each lane has a queue of steps. In every iteration, the lanes whose
next steps have the same recording take them in one wide replay. A lane with an unusual batch, such as a short last one,
takes it alone.

A step is a `Batch`, or with gradient accumulation a `Flush`, which applies the summed gradients.
"""

from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from typing import Any, Final

import torch

from fedjob_client._vectorize.torch.layout import BlockLayout
from fedjob_client._vectorize.torch.optimizer import Optimizer, StackedState
from fedjob_client._vectorize.torch.program import new_memory
from fedjob_client._vectorize.torch.replay import Replay
from fedjob_client._vectorize.torch.steps import Batch, Flush
from fedjob_client._vectorize.torch.tally import Tally
from fedjob_client._vectorize.torch.wide import WIDTH

BOUND_REPLAYS: Final = 16
"""The most recordings whose views of the model are kept between steps."""


class Training:
    """One run of some clients from the round's model."""

    def __init__(self, layout: BlockLayout, optimizer: Optimizer) -> None:
        self._layout = layout
        self._optimizer = optimizer
        self.tally = Tally()

    def alone(self, steps: Iterable[Batch | Flush], correction: Mapping[int, Any]) -> StackedState:
        """Train one client, as lane 0."""
        state = self._optimizer.start([correction])
        with new_memory(is_filled=False):
            for step in steps:
                self._step(state, {0: step}, is_wide=False)
        return state

    def together(
        self,
        lanes: Sequence[Sequence[Batch | Flush]],
        corrections: Sequence[Mapping[int, Any]],
        is_wide: Callable[[Batch], bool],
        check_cancelled: Callable[[], None],
    ) -> list[Any]:
        """Train up to `WIDTH` clients, and return their models. Each takes the batches that are not wide by itself."""
        # A wide replay always computes WIDTH lanes, so unused ones are added.
        state = self._optimizer.start([*corrections, *[{}] * (WIDTH - len(lanes))])
        queues = {lane: deque(steps) for lane, steps in enumerate(lanes) if steps}
        end_together = len(queues) == len(lanes) and len(set(map(len, lanes))) == 1
        # It also overwrites the lanes that have finished, so their models are saved unless all end at once.
        finished = None if end_together else state.take(range(len(lanes)))
        with _one_thread(), new_memory(is_filled=False):
            while queues:
                check_cancelled()
                alike: defaultdict[Any, dict[int, Any]] = defaultdict(dict)
                for lane, queue in queues.items():
                    step = queue.popleft()
                    if isinstance(step, Flush):
                        alike[step.slots][lane] = step
                    elif is_wide(step):
                        alike[step.program.key][lane] = step
                    else:
                        lane_state = state.take([lane])
                        self._step(lane_state, {lane: step}, is_wide=False)
                        state.put([lane], lane_state)
                for steps in alike.values():
                    self._wide_step(state, steps, waiting=[lane for lane in queues if lane not in steps])
                if done := [lane for lane, queue in queues.items() if not queue]:
                    if finished is not None:
                        finished.put(done, state.take(done))
                    queues = {lane: queue for lane, queue in queues.items() if queue}
        return [block[: len(lanes)] for block in state.values] if finished is None else finished.values

    def _wide_step(self, state: StackedState, steps: Mapping[int, Any], waiting: Sequence[int]) -> None:
        """Step all lanes, and then undo that for the ``waiting`` ones, which have a different step."""
        saved = state.take(waiting) if waiting else None
        self._step(state, steps, is_wide=True)
        if saved:
            state.put(waiting, saved)

    def _step(self, state: StackedState, steps: Mapping[int, Any], *, is_wide: bool) -> None:
        optimizer = self._optimizer
        first = next(iter(steps.values()))
        padded = [steps.get(lane, first) for lane in range(WIDTH)] if is_wide else [first]
        if isinstance(first, Flush):
            optimizer.step_with_sums(state, first.slots, [step.rows for step in padded])
            return
        inputs = first.inputs
        if is_wide:
            inputs = [torch.stack(blocks) for blocks in zip(*(step.inputs for step in padded), strict=True)]
        replay = Replay.of(first.program, self._layout.refs, is_wide=is_wide, descends=optimizer.is_plain)
        if replay not in state.bound:
            if len(state.bound) == BOUND_REPLAYS:
                state.bound.clear()
            state.bound[replay] = replay.bind(state.values)
        with torch.inference_mode():
            gradients, metrics = replay.run(state.bound[replay], inputs, optimizer.rate)
            self.tally.add(steps, metrics)
            if optimizer.accumulates:
                optimizer.add(state, gradients, [max(step.rows, 1) for step in padded])
            elif not optimizer.is_plain:  # with plain SGD, the replay has moved the weights itself
                optimizer.step(state, gradients)


@contextmanager
def _one_thread() -> Iterator[None]:
    """Compute on one thread, so that a client's result does not depend on its lane.

    Threads split a tensor at any element. The last elements of each piece are computed without SIMD, and may round
    differently.
    """
    before = torch.get_num_threads()
    torch.set_num_threads(1)
    try:
        yield
    finally:
        torch.set_num_threads(before)
