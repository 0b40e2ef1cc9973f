"""Run one recorded operation for `WIDTH` clients, so that the bits of each depend on no other.

Every tensor has the clients as its first axis, with the largest stride. An operation runs for all at once only if a
trial shows that each place gives the same bits; otherwise it runs for one after the other.

``training.vectorize`` asks here for the *rule* of each operation in a recorded PyTorch step: a function that does the
same for all clients. A rule of ours is tried first, such as ``bmm`` for ``mm``, and then ``torch.vmap``. A `Ref`
describes one client's tensor as a view of a numbered block of memory.
"""

import warnings
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, Final, TypeAlias

import torch

from fedjob_client._vectorize.torch.program import Call, Ref, leaves, new_memory, resolved, storage_id

WIDTH: Final = 32
"""PyTorch's loops take two SIMD vectors at a time, at most 32 floats, and compute the rest with other code, which may
round differently. With this width no loop over several clients has a rest."""
TRIALS: Final = 4
KEPT_RULES: Final = 10_000

Rule: TypeAlias = Callable[..., Any]
"""Takes the arguments of a call, and returns its results."""
aten: Final = torch.ops.aten
_chosen: dict[str, Rule] = {}


def rule_for(call: Call) -> Rule:
    """Return the wide form of an operation. The choice depends on the call alone, and never on a client's values."""
    general = _renumbered(call)
    if (key := repr(general)) not in _chosen:
        if len(_chosen) == KEPT_RULES:
            _chosen.clear()
        _chosen[key] = _tried(general)
    return _chosen[key]


def _renumbered(call: Call) -> Call:
    """Return a call whose blocks are numbered from 0."""
    refs = [*call.refs, *filter(None, call.results)]
    numbers = {slot: number for number, slot in enumerate(dict.fromkeys(ref.slot for ref in refs))}

    def renumbered(value: Any) -> Any:
        if isinstance(value, tuple):
            return tuple(map(renumbered, value))
        return replace(value, slot=numbers[value.slot]) if isinstance(value, Ref) else value

    named = {name: renumbered(value) for name, value in call.named.items()}
    return Call(
        call.op, renumbered(call.args), named, renumbered(call.results), tuple(map(numbers.__getitem__, call.written))
    )


def _tried(call: Call) -> Rule:
    if not call.refs:
        return partial(_once, call.op)
    direct_rule: Rule | None
    if torch.Tag.pointwise in call.op.tags or call.op in _POINTWISE:
        direct_rule = _pointwise(call)
    else:
        direct_rule = _RULES[call.op](call) if call.op in _RULES else None
    for rule in (direct_rule, partial(_vmapped, call)):
        if rule is not None and _is_even(call, rule):
            return rule
    return partial(one_by_one, call)


def one_by_one(call: Call, *args: Any, **named: Any) -> list[Any]:
    """Run an operation for each client, on copies: BLAS may round differently at another alignment."""
    call = _with_numbers(call, named)
    results = []
    stacked = _tensors((args, tuple(named.values())))
    for lane in range(WIDTH):
        copies = {id(ref): _copy_of(ref, item[lane]) for ref, item in zip(call.refs, stacked, strict=True)}
        results.append(list(leaves(call.run(lambda ref: copies[id(ref)]))))  # noqa: B023 - called at once
        for ref, item in zip(call.refs, stacked, strict=True):
            if ref.slot in call.written and not torch.equal(item[lane], copies[id(ref)]):
                item[lane].copy_(copies[id(ref)])
    return [ref and torch.stack([each[at] for each in results]) for at, ref in enumerate(call.results)]


def _with_numbers(call: Call, named: Mapping[str, Any]) -> Call:
    """Return a call with the numbers of this run, such as the learning rate."""
    return call._replace(named={**call.named, **{name: item for name, item in named.items() if type(item) is float}})


def _copy_of(ref: Ref, tensor: Any) -> Any:
    return tensor.as_strided((ref.span,), (1,)).clone().as_strided(ref.shape, ref.strides)


def _tensors(value: Any) -> list[Any]:
    return [item for item in leaves(value) if isinstance(item, torch.Tensor)]


def _once(op: Any, *args: Any, **named: Any) -> list[Any]:
    return [item.expand(WIDTH, *item.shape) for item in leaves(op(*args, **named))]


def _vmapped(call: Call, *args: Any, **named: Any) -> list[Any]:
    refs = call.refs
    call = _with_numbers(call, named)

    def single(*tensors: Any) -> list[Any]:
        by_ref = dict(zip(map(id, refs), tensors, strict=True))
        results = leaves(call.run(lambda ref: by_ref[id(ref)]))
        return [item for item, ref in zip(results, call.results, strict=False) if ref] or [tensors[0]]

    stacked = _tensors((args, tuple(named.values())))
    _check_indices(call, args)
    input_storages = set(map(storage_id, stacked))  # a later operation may write to a result
    outputs = (item.clone() if storage_id(item) in input_storages else item for item in torch.vmap(single)(*stacked))
    return [ref and next(outputs) for ref in call.results]


def _check_indices(call: Call, args: Sequence[Any]) -> None:
    """Raise the loop's error for a row that a table lacks. vmap joins the tables, so it would read a neighbour's."""
    if call.op is aten.embedding.default and args[1].numel():
        least, most = torch.aminmax(args[1])
        if least < 0 or most >= args[0].shape[1]:
            raise IndexError("index out of range in self")


# Rules for the operations of dense networks. A call of vmap takes longer than their arithmetic.


def _pointwise(call: Call) -> Rule:
    refs = call.refs
    rank = max(len(ref.shape) for ref in refs)
    device = max(refs, key=lambda ref: ref.device.type != "cpu").device
    if all(len(ref.shape) == rank and ref.device == device for ref in refs):
        return call.op  # type: ignore[no-any-return]
    real = next((ref.dtype for ref in refs if ref.shape and ref.dtype.is_floating_point), None)

    def aligned(item: Any) -> Any:
        if not isinstance(item, torch.Tensor) or (item.ndim > rank and item.device == device):
            return item
        # A single number takes the type of the other tensors, and may be on the CPU.
        kind = real if item.ndim == 1 and real and item.is_floating_point() else item.dtype
        return item.to(device, kind).view(WIDTH, *[1] * (rank + 1 - item.ndim), *item.shape[1:])

    return lambda *args, **named: call.op(*map(aligned, args), **named)


def _addmm(bias: Any, first: Any, second: Any, **named: Any) -> Any:
    return torch.baddbmm(bias.view(WIDTH, *[1] * (3 - bias.ndim), *bias.shape[1:]), first, second, **named)


def _along(position: int) -> Callable[[Call], Rule | None]:
    """Return the rule of operations whose argument at a position names their axes."""

    def rule(call: Call) -> Rule | None:
        axes = call.args[position] if len(call.args) > position else None
        if axes is None or axes == () or not call.refs[0].shape:
            return None
        later = tuple(axis + (axis >= 0) for axis in leaves(axes))
        shifted = later if isinstance(axes, tuple) else later[0]
        return lambda *args, **named: call.op(*args[:position], shifted, *args[position + 1 :], **named)

    return rule


def _of_all(op: Any) -> Callable[[Call], Rule]:
    return lambda _: lambda tensor, **named: op(tensor.reshape(WIDTH, -1), (1,), **named)


def _nll_loss(call: Call) -> Rule | None:
    def forward(logs: Any, targets: Any, weights: Any, _: int, ignored: int) -> tuple[Any, Any]:
        classes, shares = _shares(targets, weights, ignored, logs.dtype)
        picked = logs.gather(2, classes.unsqueeze(2)).squeeze(2).where(targets != ignored, 0)
        total = shares.sum(1)
        return (picked * shares).sum(1).neg_().div_(total), total

    return forward if len(call.refs[0].shape) == 2 and call.args[3] == _MEAN else None


def _nll_loss_backward(call: Call) -> Rule | None:
    def backward(gradient: Any, logs: Any, targets: Any, weights: Any, _: int, ignored: int, total: Any) -> Any:
        classes, shares = _shares(targets, weights, ignored, logs.dtype)
        values = (shares * (-gradient / total).unsqueeze(1)).where(targets != ignored, 0)
        return torch.zeros_like(logs).scatter_(2, classes.unsqueeze(2), values.unsqueeze(2))

    return backward if len(call.refs[1].shape) == 2 and call.args[4] == _MEAN else None


def _shares(targets: Any, weights: Any, ignored: int, dtype: Any) -> tuple[Any, Any]:
    counts = targets != ignored
    classes = (targets * counts).long()
    return classes, counts.to(dtype) if weights is None else weights.gather(1, classes) * counts


_MEAN: Final = 1
"""A loss's ``reduction``."""
_POINTWISE: Final = frozenset(
    {aten._to_copy.default, aten.copy_.default, aten.fill_.Scalar, aten.zero_.default}  # noqa: SLF001
    | {aten.ones_like.default, aten.zeros_like.default, aten.empty_like.default}
)
"""They lack PyTorch's tag."""
_RULES: Final[dict[Any, Callable[[Call], Rule | None]]] = {
    aten.mm.default: lambda _: torch.bmm,
    aten.addmm.default: lambda _: _addmm,
    aten.addmm_.default: lambda _: aten.baddbmm_.default,
    aten.sum.dim_IntList: _along(1),
    aten.mean.dim: _along(1),
    aten.argmax.default: _along(1),
    aten._softmax.default: _along(1),  # noqa: SLF001
    aten._log_softmax.default: _along(1),  # noqa: SLF001
    aten._softmax_backward_data.default: _along(2),  # noqa: SLF001
    aten._log_softmax_backward_data.default: _along(2),  # noqa: SLF001
    aten.sum.default: _of_all(aten.sum.dim_IntList),
    aten.mean.default: _of_all(aten.mean.dim),
    aten.nll_loss_forward.default: _nll_loss,
    aten.nll_loss_backward.default: _nll_loss_backward,
}


# The trial


def _is_even(call: Call, rule: Rule) -> bool:
    """Return whether a rule gives the operation's result, with the same bits in each place and beside NaN."""
    generator = torch.Generator().manual_seed(0)
    try:
        with warnings.catch_warnings(), new_memory(is_filled=True):
            warnings.filterwarnings("error", ".*performance drop.*")  # vmap would loop, and without copies
            return all(_passes(call, rule, generator, trial) for trial in range(TRIALS))
    except torch.OutOfMemoryError:
        raise  # another process would decide otherwise
    except (RuntimeError, TypeError, ValueError, IndexError, AssertionError, UserWarning):
        return False


def _passes(call: Call, rule: Rule, generator: Any, trial: int) -> bool:
    sizes: dict[int, Ref] = {}
    for ref in call.refs:
        sizes[ref.slot] = replace(ref, shape=(max(ref.offset + ref.span, sizes.get(ref.slot, _NONE).shape[0]),))
    single = {slot: _made_up(ref, generator, is_signed=trial % 2 == 1) for slot, ref in sizes.items()}
    blocks = {slot: block.repeat(WIDTH, 1) for slot, block in single.items()}
    lanes = slice(1, None, 3) if trial == TRIALS - 1 else slice(None)
    for slot, block in blocks.items():
        if block.is_floating_point():
            block.fill_(torch.nan)[lanes] = single[slot]

    def stacked(ref: Ref) -> Any:
        block = blocks[ref.slot]
        return block.as_strided((WIDTH, *ref.shape), (block.stride(0), *ref.strides), ref.offset)

    named = {name: resolved(value, stacked) for name, value in call.named.items()}
    actual = list(leaves(rule(*resolved(call.args, stacked), **named)))
    expected = list(leaves(call.run(lambda ref: single[ref.slot].as_strided(ref.shape, ref.strides, ref.offset))))
    pairs = [(actual[at], expected[at]) for at, ref in enumerate(call.results) if ref]
    pairs += [(blocks[slot], single[slot]) for slot in call.written]
    return all(_agree(ours[lanes], theirs) for ours, theirs in pairs)


_NONE: Final = Ref(0, (0,), (1,), 0, None, None)


def _made_up(ref: Ref, generator: Any, *, is_signed: bool) -> Any:
    if not (ref.dtype.is_floating_point or ref.dtype is torch.bool):
        return torch.zeros(ref.shape, dtype=ref.dtype, device=ref.device)  # valid as any index
    values = torch.rand(ref.shape, generator=generator, dtype=torch.float64, device="cpu")
    if ref.dtype is torch.bool:
        values = values < 0.5
    elif is_signed:
        values = 4 * values - 2
    else:
        values = 0.9 * values + 0.05
    return values.to(ref.device, ref.dtype)


def _agree(stacked: Any, single: Any) -> bool:
    if stacked.shape[1:] != single.shape or stacked.dtype != single.dtype:
        return False
    if not single.numel():
        return True
    stacked = stacked.double().nan_to_num(1e30, 2e30, -2e30)
    single = single.double().nan_to_num(1e30, 2e30, -2e30)
    largest = float(single.abs().where(single.abs() < 1e30, 0).max())
    return bool((stacked == stacked[0]).all()) and torch.allclose(stacked[0], single, 1e-3, 1e-4 * (largest + 1))
