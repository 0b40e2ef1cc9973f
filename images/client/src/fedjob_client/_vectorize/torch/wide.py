"""Run one recorded operation for `WIDTH` clients, so that the bits of each depend on no other.

Every tensor has the clients as its first axis, with the largest stride. An operation runs for all at once only if a
trial shows that each lane gives the same bits, and otherwise lane by lane.

``training.vectorize`` asks here for the *rule* of each operation in a recorded PyTorch step: a function that does the
same for all clients. A rule of ours is tried first, such as ``bmm`` for ``mm``, and then ``torch.vmap``.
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
        _chosen[key] = _first_exact_rule(general)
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


def _first_exact_rule(call: Call) -> Rule:
    if not call.refs:
        return partial(_once, call.op)
    direct_rule: Rule | None
    if torch.Tag.pointwise in call.op.tags or call.op in _POINTWISE:
        direct_rule = _pointwise(call)
    else:
        direct_rule = _RULES[call.op](call) if call.op in _RULES else None
    for rule in (direct_rule, partial(_vmapped, call)):
        if rule is not None and _is_same_in_all_lanes(call, rule):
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
    return [
        torch.stack([lane_results[at] for lane_results in results]) if ref else None
        for at, ref in enumerate(call.results)
    ]


def _with_numbers(call: Call, named: Mapping[str, Any]) -> Call:
    """Return a call with the numbers of this run, such as the learning rate."""
    return call._replace(named={**call.named, **{name: item for name, item in named.items() if type(item) is float}})


def _copy_of(ref: Ref, tensor: Any) -> Any:
    return tensor.as_strided((ref.span,), (1,)).clone().as_strided(ref.shape, ref.strides)


def _tensors(value: Any) -> list[Any]:
    return [item for item in leaves(value) if isinstance(item, torch.Tensor)]


def _once(op: Any, *args: Any, **named: Any) -> list[Any]:
    """Run an operation without tensor arguments, such as ``zeros``, once for all lanes."""
    return [item.expand(WIDTH, *item.shape) for item in leaves(op(*args, **named))]


def _vmapped(call: Call, *args: Any, **named: Any) -> list[Any]:
    refs = call.refs
    call = _with_numbers(call, named)

    def single(*tensors: Any) -> list[Any]:
        by_ref = dict(zip(map(id, refs), tensors, strict=True))
        results = leaves(call.run(lambda ref: by_ref[id(ref)]))
        created = [item for item, ref in zip(results, call.results, strict=False) if ref]
        return created or [tensors[0]]  # vmap needs an output, even from an operation that works in place

    stacked = _tensors((args, tuple(named.values())))
    _check_indices(call, args)
    input_storages = set(map(storage_id, stacked))  # a later operation may write to a result
    outputs = (item.clone() if storage_id(item) in input_storages else item for item in torch.vmap(single)(*stacked))
    return [next(outputs) if ref else None for ref in call.results]


def _check_indices(call: Call, args: Sequence[Any]) -> None:
    """Raise PyTorch's error for an index outside an embedding table.

    ``vmap`` joins the tables of all clients, so such an index would silently read another client's row.
    """
    if call.op is not aten.embedding.default:
        return
    tables, indices = args[:2]
    if indices.numel():
        least, most = torch.aminmax(indices)
        if least < 0 or most >= tables.shape[1]:
            raise IndexError("index out of range in self")


# Rules for the operations of dense networks. A call of vmap takes longer than their arithmetic.


def _pointwise(call: Call) -> Rule:
    """Return the rule of an elementwise operation. For broadcasting, a bias ``(WIDTH, n)`` gets axes of size 1."""
    refs = call.refs
    rank = max(len(ref.shape) for ref in refs)
    device = next((ref.device for ref in refs if ref.device.type != "cpu"), refs[0].device)
    if all(len(ref.shape) == rank and ref.device == device for ref in refs):
        return call.op  # type: ignore[no-any-return]
    float_type = next((ref.dtype for ref in refs if ref.shape and ref.dtype.is_floating_point), None)

    def aligned(item: Any) -> Any:
        if not isinstance(item, torch.Tensor) or (item.ndim > rank and item.device == device):
            return item
        # A single number takes the type of the other tensors, and may be on the CPU.
        is_float_scalar = item.ndim == 1 and item.is_floating_point()
        kind = float_type if is_float_scalar and float_type else item.dtype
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
        # The lanes come first, which shifts each axis that is counted from the front.
        later = tuple(axis + 1 if axis >= 0 else axis for axis in leaves(axes))
        shifted = later if isinstance(axes, tuple) else later[0]
        return lambda *args, **named: call.op(*args[:position], shifted, *args[position + 1 :], **named)

    return rule


def _of_all(op: Any) -> Callable[[Call], Rule]:
    """Return the rule of a reduction over all of a client's elements; ``op`` is its form that takes axes."""
    return lambda _: lambda tensor, **named: op(tensor.reshape(WIDTH, -1), (1,), **named)


def _nll_loss(call: Call) -> Rule | None:
    def forward(log_probabilities: Any, targets: Any, weights: Any, _: int, ignored: int) -> tuple[Any, Any]:
        classes, row_weights = _classes_and_weights(targets, weights, ignored, log_probabilities.dtype)
        picked = log_probabilities.gather(2, classes.unsqueeze(2)).squeeze(2).where(targets != ignored, 0)
        total = row_weights.sum(1)
        return (picked * row_weights).sum(1).neg_().div_(total), total

    is_matrix = len(call.refs[0].shape) == 2  # of log-probabilities: (rows, classes)
    reduction = call.args[3]
    return forward if is_matrix and reduction == _MEAN else None


def _nll_loss_backward(call: Call) -> Rule | None:
    def backward(
        gradient: Any, log_probabilities: Any, targets: Any, weights: Any, _: int, ignored: int, total: Any
    ) -> Any:
        classes, row_weights = _classes_and_weights(targets, weights, ignored, log_probabilities.dtype)
        values = (row_weights * (-gradient / total).unsqueeze(1)).where(targets != ignored, 0)
        return torch.zeros_like(log_probabilities).scatter_(2, classes.unsqueeze(2), values.unsqueeze(2))

    is_matrix = len(call.refs[1].shape) == 2
    reduction = call.args[4]
    return backward if is_matrix and reduction == _MEAN else None


def _classes_and_weights(targets: Any, weights: Any, ignored: int, dtype: Any) -> tuple[Any, Any]:
    """Return each row's class, and its weight in the loss. Both are 0 for a row whose target is ``ignored``."""
    is_counted = targets != ignored
    classes = (targets * is_counted).long()
    if weights is None:
        return classes, is_counted.to(dtype)
    return classes, weights.gather(1, classes) * is_counted


_MEAN: Final = 1
"""A loss's ``reduction``."""
_POINTWISE: Final = frozenset(
    {aten._to_copy.default, aten.copy_.default, aten.fill_.Scalar, aten.zero_.default}  # noqa: SLF001
    | {aten.ones_like.default, aten.zeros_like.default, aten.empty_like.default}
)
"""Elementwise operations that PyTorch does not tag as such."""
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


def _is_same_in_all_lanes(call: Call, rule: Rule) -> bool:
    """Return whether a rule gives the operation's result, with the same bits in each lane, even if others hold NaN."""
    generator = torch.Generator().manual_seed(0)
    try:
        with warnings.catch_warnings(), new_memory(is_filled=True):
            warnings.filterwarnings("error", ".*performance drop.*")  # vmap would loop, and without copies
            return all(_passes(call, rule, generator, trial) for trial in range(TRIALS))
    except torch.OutOfMemoryError:
        raise  # the choice of a rule must not depend on the free memory, or runs would differ
    except (RuntimeError, TypeError, ValueError, IndexError, AssertionError, UserWarning):
        return False


def _passes(call: Call, rule: Rule, generator: Any, trial: int) -> bool:
    """Give all lanes the same random arguments, and compare the rule's results with those of the plain operation."""
    sizes: dict[int, Ref] = {}
    for ref in call.refs:
        length = ref.offset + ref.span
        if ref.slot in sizes:
            length = max(length, sizes[ref.slot].shape[0])
        sizes[ref.slot] = replace(ref, shape=(length,))
    single = {slot: _random_block(ref, generator, is_signed=trial % 2 == 1) for slot, ref in sizes.items()}
    blocks = {slot: block.repeat(WIDTH, 1) for slot, block in single.items()}
    # The last trial fills only every third lane. The NaN in the others shows whether values leak between lanes.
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


def _random_block(ref: Ref, generator: Any, *, is_signed: bool) -> Any:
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
    """Return whether all lanes of ``stacked`` are identical, and close to ``single``."""
    if stacked.shape[1:] != single.shape or stacked.dtype != single.dtype:
        return False
    if not single.numel():
        return True
    # NaN and the infinities become distinct numbers, so that they can be compared.
    stacked = stacked.double().nan_to_num(nan=1e30, posinf=2e30, neginf=-2e30)
    single = single.double().nan_to_num(nan=1e30, posinf=2e30, neginf=-2e30)
    largest_finite = float(single.abs().where(single.abs() < 1e30, 0).max())
    are_lanes_identical = bool((stacked == stacked[0]).all())
    return are_lanes_identical and torch.allclose(stacked[0], single, rtol=1e-3, atol=1e-4 * (largest_finite + 1))
