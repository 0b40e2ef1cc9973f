"""Write down the operations that PyTorch runs, and refuse those that a replay would get wrong.

``training.vectorize`` runs one training step inside a `Recorder`, and replays the operations for other batches and
clients. Each tensor's memory becomes a numbered `Block`. Random numbers become *draws*, which each client repeats with
its own seed. A replay cannot follow code that branches on a value of the batch or the model, as with
``if loss.item() > 1``, so such code is refused.

*Literals* are the tensors that the step creates from Python values.
"""

from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import contextmanager
from dataclasses import dataclass
from typing import Any, Final

import torch
from torch.overrides import TorchFunctionMode
from typing_extensions import override

from fedjob_client._vectorize.torch.program import Call, Draw, Ref, block_of, leaves, span_of, storage_id
from fedjob_client._vectorize.torch.refusals import refusal
from fedjob_client.errors import SettingsError
from fedjob_client.torch._internals import TorchDispatchMode
from fedjob_protocol._steps.tracebacks import calling_place

aten: Final = torch.ops.aten
_FILLING: Final = frozenset({"bernoulli_", "uniform_", "normal_", "random_", "exponential_"})
_DRAWING: Final = frozenset({"rand", "randn", "randint", "randperm", "rand_like", "randn_like", "randint_like"})
_TO_PYTHON: Final = frozenset({"numpy", "tolist", "__array__", "__dlpack__", "data_ptr"})
"""These read values without an operation."""
_ONLY_SHAPE: Final = frozenset({"empty_like", "zeros_like", "ones_like", "full_like", "new_zeros", "new_ones"})


@dataclass(slots=True)
class Block:
    """Memory that the step uses."""

    slot: int
    tensor: Any
    """Kept, so that no other tensor gets its memory."""
    varies: bool
    """True if its values depend on the batch, the model or random numbers."""
    is_input: bool = False
    """True if it existed before the step: a tensor of the model or the batch, or a constant."""
    before: Any = None
    """If the step has changed an input, its earlier values, which are restored after the recording."""


class Recorder(TorchDispatchMode):  # type: ignore[misc, unused-ignore]
    """Records the operations on the given tensors, which are the first blocks, and on the constants that they meet."""

    def __init__(self, given: Sequence[Any], constants: Sequence[Any]) -> None:
        super().__init__()
        self.blocks: list[Block] = []
        self.calls: list[Call] = []
        self.draws: list[Draw] = []
        self.literals: dict[int, Any] = {}
        self.constants: dict[int, Block] = {}
        """The constants that the step uses, by their position."""
        self.reads_constants = False
        """True if values of constants have reached Python or a shape, so that the calls depend on them."""
        self.problem: SettingsError | None = None
        """The first refusal, which the user's code may have caught."""
        self._by_storage: defaultdict[int, list[Block]] = defaultdict(list)
        self._unused_constants: defaultdict[int, list[tuple[int, Any]]] = defaultdict(list)
        for tensor in given:
            self._add(tensor, varies=True).is_input = True
        for number, tensor in enumerate(constants):
            if _is_plain(tensor):
                self._unused_constants[storage_id(tensor)].append((number, tensor))

    @classmethod
    def _should_skip_dynamo(cls) -> bool:
        return False  # to skip its compiler, PyTorch would import it, which takes seconds

    @contextmanager
    def recording(self) -> Iterator[None]:
        """Record the operations of a block of code."""
        # The fused recurrent layers of these libraries keep opaque memory, and draw their own random numbers.
        before = torch.backends.mkldnn.enabled, torch.backends.cudnn.enabled
        torch.backends.mkldnn.enabled = torch.backends.cudnn.enabled = False
        try:
            with _Escapes(self), self:
                yield
        finally:
            torch.backends.mkldnn.enabled, torch.backends.cudnn.enabled = before
            for block in self.blocks:
                if block.before is not None:
                    block.tensor.detach().copy_(block.before)
            if self.problem:
                raise self.problem

    def ref(self, tensor: Any) -> Ref:
        """Return where a tensor is."""
        if not _is_plain(tensor):
            raise self.refuse("a step uses a tensor that is sparse, nested, complex, quantized or of a subclass")
        storage = storage_id(tensor)
        for block in self._by_storage.get(storage, ()):
            if _covers(block.tensor, tensor):
                return Ref.of(block.slot, tensor, tensor.storage_offset() - block.tensor.storage_offset())
        for number, constant in self._unused_constants.get(storage, ()):
            if _covers(constant, tensor):
                self.constants[number] = self._add(constant, varies=False)
                self.constants[number].is_input = True
                return self.ref(tensor)
        remedy = "make it a buffer of the module, or an attribute of the trainer"
        raise self.refuse(f"a step uses a tensor of the shape {tuple(tensor.shape)} from an unknown place", remedy)

    def read(self, tensors: Sequence[Any], how: str) -> None:
        """Note that the values of tensors reach Python or a shape. Refuse that unless they are constant."""
        if any(self.blocks[self.ref(tensor).slot].varies for tensor in tensors):
            remedy = "compute with tensors of fixed shapes, as with torch.where, and return tensors from metrics"
            raise self.refuse(f"forward, loss or metrics depends on the values of a tensor, through {how}", remedy)
        self.reads_constants = True

    def refuse(self, cause: str, remedy: str | None = None) -> SettingsError:
        """Return a refusal, and keep it."""
        self.problem = self.problem or refusal(cause + calling_place(__name__), remedy)
        return self.problem

    @override
    def __torch_dispatch__(
        self, func: Any, types: Any, args: Sequence[Any] = (), kwargs: Mapping[str, Any] | None = None
    ) -> Any:
        named = kwargs or {}
        name = func.overloadpacket.__name__
        if name == "lift_fresh":  # torch.tensor and torch.from_numpy
            literal = args[0]
            values = block_of(literal.detach()).clone()
            block = self._add(literal, varies=False)
            self.literals[block.slot] = values
            return literal
        if func.namespace == "profiler":
            return func(*args, **named)
        if func.namespace != "aten" or name in ("set_", "resize_", "resize_as_"):
            raise self.refuse(f"a step uses the operation {func}")
        tensors = [item for item in leaves((args, list(named.values()))) if isinstance(item, torch.Tensor)]
        call = Call(func, self._with_refs(args), {key: self._with_refs(value) for key, value in named.items()})
        if torch.Tag.inplace_view in func.tags:
            return func(*args, **named)
        arguments = dict(zip((item.name for item in func._schema.arguments), args, strict=False)) | dict(named)  # noqa: SLF001
        if _is_random(func, arguments):
            return self._draw(call, args, named)
        if _depends_on_values(func, args):
            self.read(tensors, ".item(), float() or a condition" if "scalar" in name else f"the operation {name}")
        varies = name not in _ONLY_SHAPE and any(self.blocks[ref.slot].varies for ref in call.refs)
        written = tuple(self._write(tensor, varies=varies) for tensor in _written(func, arguments))
        result = func(*args, **named)
        results = tuple(self._result(item, varies=varies) for item in leaves(result))
        if written or any(results):
            self.calls.append(call._replace(results=results, written=written))
        return result

    def _with_refs(self, value: Any) -> Any:
        if isinstance(value, tuple | list):
            return tuple(map(self._with_refs, value))
        if isinstance(value, torch.Generator):
            raise self.refuse("a step draws from a torch.Generator of its own", "draw without the argument generator")
        return self.ref(value) if isinstance(value, torch.Tensor) else value

    def _add(self, tensor: Any, *, varies: bool) -> Block:
        # An alias, since an operation such as t_ changes the layout of the tensor itself.
        block = Block(len(self.blocks), tensor.detach(), varies)
        self.blocks.append(block)
        self._by_storage[storage_id(tensor)].append(block)
        return block

    def _result(self, value: Any, *, varies: bool) -> Ref | None:
        """Give a result a new block. Return ``None`` if it needs none, as for a view."""
        if not isinstance(value, torch.Tensor):
            return None
        if not _is_plain(value) or storage_id(value) in self._by_storage:
            self.ref(value)  # raises for a tensor that a replay cannot handle
            return None
        return Ref.of(self._add(value, varies=varies).slot, value)

    def _write(self, tensor: Any, *, varies: bool) -> int:
        block = self.blocks[self.ref(tensor).slot]
        block.varies |= varies
        if block.is_input and block.before is None:
            block.before = block.tensor.clone()
        return block.slot

    def _draw(self, call: Call, args: Sequence[Any], named: Mapping[str, Any]) -> Any:
        """Make random numbers an input of the step."""
        name = call.op.overloadpacket.__name__
        refs = call.refs
        is_dropout = name == "native_dropout"
        is_supported = name in _FILLING or name in _DRAWING or is_dropout
        # One tensor may give the shape. Any other, such as one of probabilities, would affect the values drawn.
        takes_shape_from_tensor = name in _FILLING or name.endswith("_like") or is_dropout
        allowed_tensors = 1 if takes_shape_from_tensor else 0
        if not is_supported or len(refs) != allowed_tensors:
            remedy = "set the attention's dropout to 0" if "attention" in name else "derive them from torch.rand"
            raise self.refuse(f"the random numbers of the operation {name} cannot be drawn ahead", remedy)
        if name in _FILLING:
            slot = self._write(args[0], varies=True)
            call.op(*args, **named)
            drawn = self._drawn(call, refs[0].empty())
            self.calls.append(Call(aten.copy_.default, (refs[0], drawn), {}, written=(slot,)))
            return args[0]
        result = call.op(*args, **named)
        if not is_dropout:
            self._drawn(call, result)
            return result
        # On a GPU, dropout is one operation. Applied to ones, it gives each value's factor: 0 or 1 / (1 - p).
        output, mask = result
        factor = self._drawn(call, output.clone())
        dropped = self._result(output, varies=True)
        self.calls.append(Call(aten.mul.Tensor, (refs[0], factor), {}, results=(dropped,)))
        self.calls.append(Call(aten.ne.Scalar, (factor, 0), {}, results=(self._result(mask, varies=True),)))
        return result

    def _drawn(self, call: Call, like: Any) -> Ref:
        ref = Ref.of(self._add(like, varies=True).slot, like)
        self.draws.append(Draw(call, ref))
        return ref


class _Escapes(TorchFunctionMode):  # type: ignore[misc, unused-ignore]
    """Watches what happens to tensors outside of operations."""

    def __init__(self, recorder: Recorder) -> None:
        super().__init__()
        self._recorder = recorder

    @override
    def __torch_function__(
        self, func: Callable[..., Any], types: Any, args: Sequence[Any] = (), kwargs: Mapping[str, Any] | None = None
    ) -> Any:
        name = getattr(func, "__name__", "")
        named = kwargs or {}
        if name in _TO_PYTHON:
            self._recorder.read(args[:1], f".{name}()")
        if name == "__set__" and getattr(getattr(func, "__self__", None), "__name__", "") in ("data", "grad"):
            raise self._recorder.refuse("a step assigns to .data or .grad of a tensor")
        if name == "backward":
            raise self._recorder.refuse("forward, loss or metrics calls backward")
        if name == "one_hot" and args:
            labels = args[0]
            classes = args[1] if len(args) > 1 else named.get("num_classes", -1)
            if classes > 0:
                # PyTorch's one_hot reads the range of the labels, which would be refused. scatter checks it too.
                zeros = labels.new_zeros((*labels.shape, classes))
                return zeros.scatter(-1, labels.unsqueeze(-1), 1)
        return func(*args, **named)


def _is_plain(tensor: Any) -> bool:
    is_dense = tensor.layout == torch.strided and not (tensor.is_nested or tensor.is_quantized)
    return is_dense and type(tensor) in (torch.Tensor, torch.nn.Parameter) and not tensor.is_complex()


def _covers(outer: Any, inner: Any) -> bool:
    """Return whether ``inner`` lies within ``outer``, for two tensors of the same storage."""
    if outer.dtype != inner.dtype:
        return False
    if outer.storage_offset() == inner.storage_offset() and outer.is_contiguous() and inner.is_contiguous():
        return bool(inner.numel() <= outer.numel())
    first = inner.storage_offset() - outer.storage_offset()
    size = span_of(inner.shape, inner.stride())
    return bool(first >= 0 and (not size or first + size <= span_of(outer.shape, outer.stride())))


def _is_random(func: Any, arguments: Mapping[str, Any]) -> bool:
    """Return whether a call draws random numbers. Attention is tagged as random, but draws only with dropout."""
    if torch.Tag.nondeterministic_seeded not in func.tags:
        return False
    if "dropout_p" in arguments:
        return bool(arguments["dropout_p"])
    return "attention" not in func.overloadpacket.__name__


def _depends_on_values(func: Any, args: Sequence[Any]) -> bool:
    """Return whether the values of a call's tensors decide a shape or a Python number, as in ``x[x > 0]``."""
    if func is aten.index.Tensor:
        return any(item is not None and item.dtype in (torch.bool, torch.uint8) for item in args[1])
    is_packing = "padded_sequence" in func.__name__
    return is_packing or not {torch.Tag.data_dependent_output, torch.Tag.dynamic_output_shape}.isdisjoint(func.tags)


def _written(func: Any, arguments: Mapping[str, Any]) -> list[Any]:
    names = [item.name for item in func._schema.arguments if item.alias_info and item.alias_info.is_write]  # noqa: SLF001
    if "batch_norm" in func.__name__ and "backward" not in func.__name__ and arguments.get("training", True):
        names += ["running_mean", "running_var"]  # its schema does not say so
    return [item for item in leaves([arguments.get(name) for name in dict.fromkeys(names)]) if item is not None]
