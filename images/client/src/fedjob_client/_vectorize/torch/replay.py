"""Run a recorded PyTorch training step again, without modules or autograd, for ``training.vectorize``.

The recording is a `Program`. A tensor is a *window* on a block, described by a `Ref`. `Replay` compiles the program
into instructions that fetch their arguments quickly, and free each block after its last use. A wide replay computes
`WIDTH` clients at once.
"""

from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from operator import itemgetter
from typing import Any, Final, NamedTuple, TypeAlias

import torch

from fedjob_client._vectorize.torch.program import Call, Program, Ref, leaves
from fedjob_client._vectorize.torch.wide import WIDTH, rule_for

aten: Final = torch.ops.aten
_FAST_FORMS: Final = (
    {
        op: getattr(torch, op.overloadpacket.__name__)
        for op in (
            *(aten.addmm.default, aten.mm.default, aten.bmm.default, aten.relu.default, aten.sum.dim_IntList),
            *(aten.mean.default, aten.argmax.default, aten.eq.Tensor, aten.mul.Tensor, aten.add.Tensor),
            *(aten.sum.default, aten.ge.Scalar, aten.clamp.default, aten.div.Tensor),
            *(aten._log_softmax.default, aten._log_softmax_backward_data.default),  # noqa: SLF001
        )
    }
    | {aten.addmm_.default: torch.Tensor.addmm_, aten.add_.Tensor: torch.Tensor.add_}
    | {
        op: op
        for op in (aten.nll_loss_forward.default, aten.nll_loss_backward.default, aten.threshold_backward.default)
    }
)
"""Frequent operations whose results always have the recorded layout, each in the form that is called fastest."""
_Getter: TypeAlias = Callable[[dict[int, Any]], Any]


class _Instruction(NamedTuple):
    function: Callable[..., Any]
    args: _Getter
    """Builds all positional arguments from the blocks."""
    named: dict[str, Any]
    named_getters: list[tuple[str, _Getter]]
    slot: int | None
    """The slot of the result, if there is exactly one and it is sure to have the recorded layout."""
    results: list[tuple[int, Ref, bool]]
    """Without `slot`, for each result: its position, its recorded layout, and whether that is contiguous."""
    freed: list[int]
    """The slots that no later instruction needs."""


class Replay:
    """A program, prepared to run. With ``descends``, it ends with a step of plain SGD in place of the gradients.

    Creating a view takes as long as a small operation, so those that outlast a step are made only once, by `bind`.
    """

    def __init__(self, program: Program, state: Sequence[Ref], *, is_wide: bool, descends: bool) -> None:
        self._program = program
        self._is_wide = is_wide
        self._model_slots = len(state)
        calls, updates = _descending(program, state) if descends else (list(program.calls), [])
        written = {slot for call in calls for slot in call.written}
        self.written_model_slots = {slot for slot in written if slot < len(state)}
        """The model's tensors that a step changes. They have the first slots, before the intermediates."""
        self._inputs = [ref.slot for ref in program.inputs]
        self._overwritten_inputs = written.intersection([*self._inputs, *program.literals])
        self._whole = {ref for call in calls for ref in call.results if ref}
        """The tensors that are a whole block as it is stored, and so need no view."""
        self._whole |= {ref for ref in program.inputs if ref.is_contiguous}
        self._windows: dict[Ref, int] = {}
        """The views of the model that `bind` creates. Their keys are negative, so that they collide with no slot."""
        self._plain: dict[int, Any] = {}
        """The arguments that are no tensors. They lie among the blocks, so that one lookup finds all of a call's."""
        # Constant tensors of ones, such as the one that starts the backward pass, are also created by `bind`.
        ones = [call for call in calls if call.op is aten.ones_like.default and _created(call).slot not in written]
        self._ones = [_created(call) for call in ones]
        calls = [call for call in calls if call not in ones]
        gradients = {} if descends else {slot: _flat(ref) for slot, ref in program.gradients.items()}
        metrics = [ref for ref in program.metrics.values() if isinstance(ref, Ref)]
        self._gradients = {slot: self._getter(ref) for slot, ref in gradients.items()}
        self._metrics = [self._getter(ref) for ref in metrics]
        needed = {*range(len(state)), *(ref.slot for ref in (*gradients.values(), *metrics))}
        instructions = []
        # Going backwards, the first call that uses a block is its last use, after which it can be freed.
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

    def bind(self, state: Sequence[Any]) -> dict[int, Any]:
        """Create the tensors that all steps on a model's blocks share: views of the model, literals and ones."""
        blocks = dict(enumerate(state))
        lanes = (WIDTH,) if self._is_wide else ()
        bound = self._plain | {number: self._window(ref)(blocks) for ref, number in self._windows.items()}
        for slot, literal in self._program.literals.items():
            bound[slot] = literal.reshape(1, -1).repeat(WIDTH if self._is_wide else 1, 1)
        for ref in self._ones:
            ones = torch.ones((*lanes, ref.span), dtype=ref.dtype, device=ref.device)
            bound[ref.slot] = self._window(ref)({ref.slot: ones})
        return bound

    def run(self, bound: dict[int, Any], inputs: Sequence[Any], rate: float) -> tuple[dict[int, Any], list[Any]]:
        """Return the gradients as blocks with the clients as the first axis, and the metrics that are tensors."""
        blocks = bound | dict(zip(self._inputs, inputs, strict=True))
        for changed in self._overwritten_inputs:  # the same inputs may be replayed again, so the step writes to copies
            blocks[changed] = blocks[changed].clone()
        for instruction in self._updates:
            instruction.named["alpha"] = -rate
        conformed = _conformed_wide if self._is_wide else _conformed
        for function, args, named, named_getters, slot, results, freed in self._instructions:
            if named_getters:
                named = named | {name: getter(blocks) for name, getter in named_getters}  # noqa: PLW2901
            output = function(*args(blocks), **named)
            if slot is not None:
                blocks[slot] = output
            elif results:
                output = output if isinstance(output, tuple | list) else (output,)
                for position, ref, is_contiguous in results:
                    blocks[ref.slot] = conformed(output[position], ref, is_contiguous)
            for unused in freed:
                del blocks[unused]
        lanes = WIDTH if self._is_wide else 1
        gradients = {slot: getter(blocks).view(lanes, -1) for slot, getter in self._gradients.items()}
        return gradients, [getter(blocks) for getter in self._metrics]

    def _instruction(self, call: Call, freed: list[int]) -> _Instruction:
        function: Callable[..., Any]
        result_slot = None
        if self._is_wide:
            function = rule_for(call)
        elif call.op in _FAST_FORMS:
            function = _FAST_FORMS[call.op]
            if len(call.results) == 1 and call.results[0]:
                result_slot = _created(call).slot
        elif _only_converts(call):
            function = torch.Tensor.to
        elif len(call.op._schema.returns) > 1:  # noqa: SLF001 - has no public name
            function = partial(_flattened, call.op)
        else:
            function = call.op
        return _Instruction(
            function=function,
            args=self._arguments(call.args),
            named=dict(call.named),
            named_getters=[(name, self._getter(item)) for name, item in call.named.items() if _has_ref(item)],
            slot=result_slot,
            results=[(position, ref, ref.is_contiguous) for position, ref in enumerate(call.results) if ref],
            freed=freed,
        )

    def _arguments(self, values: Sequence[Any]) -> _Getter:
        """Return a function that fetches all arguments of a call; in one lookup, unless one needs a new view."""
        keys = [key for key in map(self._key, values) if key is not None]
        if len(keys) == len(values) > 1:  # for one key, itemgetter returns no tuple
            return itemgetter(*keys)
        getters = [self._getter(value) for value in values]
        return lambda blocks: [getter(blocks) for getter in getters]

    def _key(self, value: Any) -> int | None:
        """Return where an argument is among the blocks of a running step; ``None`` if it has to be built."""
        unused_key = -1 - len(self._windows) - len(self._plain)
        if not _has_ref(value):
            self._plain[unused_key] = value
            return unused_key
        if not isinstance(value, Ref):
            return None
        if value.slot < self._model_slots:
            return self._windows.setdefault(value, unused_key)
        return value.slot if value in self._whole else None

    def _getter(self, value: Any) -> _Getter:
        """Return a function that fetches an argument from the blocks of a running step."""
        if (key := self._key(value)) is not None:
            return itemgetter(key)
        if isinstance(value, tuple):
            getters = [self._getter(item) for item in value]
            return lambda blocks: [getter(blocks) for getter in getters]
        return self._window(value)

    def _window(self, ref: Ref) -> _Getter:
        slot = ref.slot
        shape = ref.shape
        strides = ref.strides
        offset = ref.offset
        if self._is_wide:
            return lambda blocks: (block := blocks[slot]).as_strided(
                (WIDTH, *shape), (block.stride(0), *strides), block.storage_offset() + offset
            )
        if offset:
            return lambda blocks: (block := blocks[slot]).as_strided(shape, strides, block.storage_offset() + offset)
        return lambda blocks: blocks[slot].as_strided(shape, strides)


def _only_converts(call: Call) -> bool:
    """Return whether a call copies a tensor to another type, as ``Tensor.to`` does in half the time."""
    if call.op is not aten._to_copy.default or call.named.keys() != {"dtype"}:  # noqa: SLF001 - the operation's name
        return False
    return bool(call.named["dtype"] != call.refs[0].dtype)


def _flattened(op: Any, *args: Any, **named: Any) -> list[Any]:
    return list(leaves(op(*args, **named)))


def _created(call: Call) -> Ref:
    return next(filter(None, call.results))


def _conformed(tensor: Any, ref: Ref, is_contiguous: bool) -> Any:  # noqa: FBT001 - called for each operation
    """Return a result in the layout of the recording, which the windows on it assume."""
    has_layout = tensor.is_contiguous() if is_contiguous else tensor.stride() == ref.strides
    if has_layout:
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

    The gradient of a dense layer is a product, which BLAS adds to the weights without storing it. For that, the product
    moves to the end of the step. So nothing else may use it, and its factors must not change until then.

    ``alpha`` is a placeholder here; `Replay.run` sets it to minus the learning rate.
    """
    calls = list(program.calls)
    updates = []
    uses = [ref.slot for call in calls for ref in call.refs]
    uses += [ref.slot for ref in (*program.gradients.values(), *program.metrics.values()) if isinstance(ref, Ref)]
    for slot, gradient in program.gradients.items():
        at = next(
            (at for at, call in enumerate(calls) if call.op is aten.mm.default and _computes(call, gradient)), None
        )
        changing = {*range(len(state)), *(written for call in calls[at:] for written in call.written)}
        if at is None or uses.count(gradient.slot) > 1 or any(ref.slot in changing for ref in calls[at].refs):
            updates.append(Call(aten.add_.Tensor, (state[slot], gradient), {"alpha": -0.5}, written=(slot,)))
        else:
            product = calls.pop(at)
            weights = replace(_created(product), slot=slot)
            updates.append(Call(aten.addmm_.default, (weights, *product.args), {"alpha": -0.5}, written=(slot,)))
    return calls, updates


def _computes(call: Call, gradient: Ref) -> bool:
    """Return whether a gradient is the whole result of a call."""
    result = call.results[0]
    if result is None:
        return False
    return gradient.slot == result.slot and gradient.span == result.span and gradient.offset == 0


def _flat(ref: Ref) -> Ref:
    return replace(ref, shape=(ref.span,), strides=(1,))


def _has_ref(value: Any) -> bool:
    return any(isinstance(item, Ref) for item in leaves(value))
