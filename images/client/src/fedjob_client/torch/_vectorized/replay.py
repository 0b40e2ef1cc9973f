"""Run a program for one client, or for `WIDTH` clients at once."""

from collections.abc import Callable, Sequence
from dataclasses import replace
from operator import itemgetter
from typing import Any, Final, NamedTuple, TypeAlias

import torch
from torch.utils import deterministic

from fedjob_client.torch._vectorized.program import Call, Program, Ref, leaves
from fedjob_client.torch._vectorized.wide import WIDTH, rule_for

aten: Final = torch.ops.aten
_BOUND: Final = {
    op: getattr(torch, op.overloadpacket.__name__)
    for op in (
        *(aten.addmm.default, aten.mm.default, aten.bmm.default, aten.relu.default, aten.sum.dim_IntList),
        *(aten.mean.default, aten.argmax.default, aten.eq.Tensor, aten.mul.Tensor, aten.add.Tensor),
        *(aten._log_softmax.default, aten._log_softmax_backward_data.default, aten.ones_like.default),  # noqa: SLF001
    )
} | {aten.addmm_.default: torch.Tensor.addmm_, aten.add_.Tensor: torch.Tensor.add_}
"""Frequent operations as PyTorch's functions, which take their arguments several times as fast."""
_Getter: TypeAlias = Callable[[dict[int, Any]], Any]


class _Instruction(NamedTuple):
    function: Callable[..., Any]
    args: list[Any]
    getters: list[tuple[int, _Getter]]
    """For the arguments with tensors."""
    named: dict[str, Any]
    named_getters: list[tuple[str, _Getter]]
    results: list[tuple[int, Ref, bool]]
    freed: list[int]


class Replay:
    """A program, prepared to run. With ``descends``, it ends with a step of plain SGD in place of the gradients."""

    def __init__(self, program: Program, state: Sequence[Ref], *, is_wide: bool, descends: bool) -> None:
        self._program, self._is_wide = program, is_wide
        calls, updates = _descending(program, state) if descends else (list(program.calls), [])
        self._created = {ref.slot: ref for call in calls for ref in call.results if ref}
        gradients = {} if descends else {slot: _flat(ref) for slot, ref in program.gradients.items()}
        metrics = [ref for ref in program.metrics.values() if isinstance(ref, Ref)]
        self._gradients = {slot: self._getter(ref) for slot, ref in gradients.items()}
        self._metrics = [self._getter(ref) for ref in metrics]
        self._changed = {slot for call in calls for slot in call.written}.intersection(program.inputs)
        needed = {ref.slot for ref in (*gradients.values(), *metrics)}
        instructions = []
        for call in reversed([*calls, *updates]):
            used = {ref.slot for ref in (*call.refs, *call.results) if ref}
            instructions.append(self._instruction(call, sorted(used - needed)))
            needed |= used
        self._instructions = instructions[::-1]
        self._updates = self._instructions[len(calls) :]

    @classmethod
    def of(cls, program: Program, state: Sequence[Ref], *, is_wide: bool, descends: bool) -> "Replay":
        """Return the replay of a program, which is prepared only once."""
        if (is_wide, descends) not in program.replays:
            program.replays[is_wide, descends] = cls(program, state, is_wide=is_wide, descends=descends)
        replay: Replay = program.replays[is_wide, descends]
        return replay

    def run(self, state: Sequence[Any], inputs: Sequence[Any], rate: float) -> tuple[dict[int, Any], list[Any]]:
        """Return the gradients as blocks with the clients as the first axis, and the metrics that are tensors."""
        # The deterministic mode would fill each result with NaN first.
        fills, deterministic.fill_uninitialized_memory = deterministic.fill_uninitialized_memory, False  # type: ignore[attr-defined, unused-ignore]
        try:
            return self._run(state, inputs, rate)
        finally:
            deterministic.fill_uninitialized_memory = fills  # type: ignore[attr-defined, unused-ignore]

    def _run(self, state: Sequence[Any], inputs: Sequence[Any], rate: float) -> tuple[dict[int, Any], list[Any]]:
        blocks = dict(enumerate(state))
        blocks.update(zip(self._program.inputs, inputs, strict=True))
        for slot in self._changed:  # a lane may be trained again
            blocks[slot] = blocks[slot].clone()
        for slot, literal in self._program.literals.items():
            blocks[slot] = literal.reshape(1, -1).repeat(WIDTH if self._is_wide else 1, 1)
        for instruction in self._updates:
            instruction.named["alpha"] = -rate
        conformed = _conformed_wide if self._is_wide else _conformed
        for function, template, getters, named, named_getters, results, freed in self._instructions:
            args = template.copy()
            for position, getter in getters:
                args[position] = getter(blocks)
            if named_getters:
                named = named | {name: getter(blocks) for name, getter in named_getters}  # noqa: PLW2901
            found = function(*args, **named)
            if results:
                found = (found,) if isinstance(found, torch.Tensor) else list(leaves(found))
                for position, ref, is_contiguous in results:
                    blocks[ref.slot] = conformed(found[position], ref, is_contiguous)
            for slot in freed:
                del blocks[slot]
        lanes = WIDTH if self._is_wide else 1
        gradients = {slot: getter(blocks).view(lanes, -1) for slot, getter in self._gradients.items()}
        return gradients, [getter(blocks) for getter in self._metrics]

    def _instruction(self, call: Call, freed: list[int]) -> _Instruction:
        function = rule_for(call) if self._is_wide else _BOUND.get(call.op, call.op)
        return _Instruction(
            function,
            list(call.args),
            [(position, self._getter(item)) for position, item in enumerate(call.args) if _has_ref(item)],
            dict(call.named),
            [(name, self._getter(item)) for name, item in call.named.items() if _has_ref(item)],
            [(position, ref, ref.is_contiguous) for position, ref in enumerate(call.results) if ref],
            freed,
        )

    def _getter(self, value: Any) -> _Getter:
        if isinstance(value, tuple):
            getters = [self._getter(item) for item in value]
            return lambda blocks: [getter(blocks) for getter in getters]
        if not isinstance(value, Ref):
            return lambda _: value
        slot, shape, strides, offset = value.slot, value.shape, value.strides, value.offset
        if self._created.get(slot) == value:
            return itemgetter(slot)
        if self._is_wide:
            return lambda blocks: (block := blocks[slot]).as_strided(
                (WIDTH, *shape), (block.stride(0), *strides), block.storage_offset() + offset
            )
        if offset:
            return lambda blocks: (block := blocks[slot]).as_strided(shape, strides, block.storage_offset() + offset)
        return lambda blocks: blocks[slot].as_strided(shape, strides)


def _conformed(tensor: Any, ref: Ref, is_contiguous: bool) -> Any:  # noqa: FBT001 - called for each operation
    """Return a result in the layout of the recording, which the windows on it assume."""
    if tensor.is_contiguous() if is_contiguous else tensor.stride() == ref.strides:
        return tensor
    return ref.empty().copy_(tensor)


def _conformed_wide(tensor: Any, ref: Ref, is_contiguous: bool) -> Any:  # noqa: FBT001
    if is_contiguous:
        return tensor.contiguous()
    strides = (ref.span, *ref.strides)
    if tensor.stride() == strides:
        return tensor
    return torch.empty_strided(tensor.shape, strides, dtype=ref.dtype, device=ref.device).copy_(tensor)


def _descending(program: Program, state: Sequence[Ref]) -> tuple[list[Call], list[Call]]:
    """Return a program's calls, and those that then move the parameters.

    The gradient of a dense layer is a product, which BLAS adds to the weights without storing it.
    """
    calls, updates = list(program.calls), []
    uses = [ref.slot for call in calls for ref in call.refs]
    uses += [ref.slot for ref in (*program.gradients.values(), *program.metrics.values()) if isinstance(ref, Ref)]
    for slot, gradient in program.gradients.items():
        at = next((at for at, call in enumerate(calls) if call.op is aten.mm.default and _is(call, gradient)), None)
        changing = {*range(len(state)), *(each for call in calls[at:] for each in call.written)}
        if at is None or uses.count(gradient.slot) > 1 or any(ref.slot in changing for ref in calls[at].refs):
            updates.append(Call(aten.add_.Tensor, (_flat(state[slot]), _flat(gradient)), {"alpha": -0.5}, (), (slot,)))
        else:
            product = calls.pop(at)
            weights = replace(product.results[0], slot=slot)  # type: ignore[type-var]
            updates.append(Call(aten.addmm_.default, (weights, *product.args), {"alpha": -0.5}, (), (slot,)))
    return calls, updates


def _is(call: Call, gradient: Ref) -> bool:
    result = call.results[0]
    return result is not None and (result.slot, result.span, 0) == (gradient.slot, gradient.span, gradient.offset)


def _flat(ref: Ref) -> Ref:
    return replace(ref, shape=(ref.span,), strides=(1,))


def _has_ref(value: Any) -> bool:
    return any(isinstance(item, Ref) for item in leaves(value))
