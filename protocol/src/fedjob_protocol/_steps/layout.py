"""Map the channels of a round to the tensors of one upload.

A `Mean` is averaged over the sites, a `Sum` is added up, and `Each` keeps the sites' values apart. A channel without a
shape has the tensors of the model. The algorithm's traits limit the channels.

A site calls `Layout.pack` on its values, and the aggregator `Layout.unpack` on their totals. For a model with the
tensors ``w`` and ``b``, the channels ``{"update": Mean(), "rows": Sum()}`` become ``update/w`` and ``update/b`` in
float32, and ``rows`` in float64.

A tensor's type tells how it is added, so the code that adds or masks uploads need not know the algorithm: float32 is
weighted and summed in 64 bits, float64 is added without a weight in 256 bits.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import lru_cache, partial
from operator import index
from typing import Any, Final

import numpy as np

from fedjob_protocol._numerics.array_types import Floats
from fedjob_protocol._numerics.grid import Grids
from fedjob_protocol._numerics.packed_arrays import as_packed
from fedjob_protocol._numerics.rounded_update import SPREADS, Rounding, spreads_spec
from fedjob_protocol._numerics.sums import LARGEST
from fedjob_protocol._numerics.tensors import Array, DType, TensorSchema, TensorSpec
from fedjob_protocol._steps.lazy_arrays import Tensors, as_floats
from fedjob_protocol.algorithms._channels import UPDATE, Channel, Each, Mean, Sum
from fedjob_protocol.algorithms._interface import AlgorithmError
from fedjob_protocol.algorithms._traits import Traits

MAX_EXACT: Final = 1 << 20
"""The most values of one step that are added in 256 bits. Each is a Python integer."""


class Layout:
    """Maps channels to tensors and back. Raises `AlgorithmError` if they contradict each other or the traits."""

    def __init__(
        self, channels: Mapping[str, Channel], model: TensorSchema, traits: Traits, grids: Grids | None = None
    ) -> None:
        _check(channels, traits)
        self.channels = channels
        self._update_schema = model.as_delta()  # the model's tensors, in float32
        self._specs = {name: self._specs_of(name) for name in channels}
        parts = (*self._specs.values(), TensorSchema(tensors=tuple(spreads_spec(grids))))
        self.schema, self.weighted, self.exact = _joined(parts)
        self.rounding = Rounding(grids=grids, answer=self.schema, has_channels=len(channels) > 1) if grids else None
        """The form of the uploads, if they are rounded to grids."""
        self.per_site = {self._name(name) for name, channel in channels.items() if isinstance(channel, Each)}
        self.keeps_updates = any(isinstance(channel, Each) and channel.shape is None for channel in channels.values())
        """True if the algorithm needs each site's whole update, as Krum does."""
        if self.keeps_updates and list(channels) != [UPDATE]:
            raise AlgorithmError(f"ask: Each(None) must be the only channel, and have the name {UPDATE!r}")
        if not self.schema.elements or self.exact.elements > MAX_EXACT:
            raise AlgorithmError(f"ask: {self.exact.elements} values in Sum and Each; ask for 1 to {MAX_EXACT}")

    def pack(self, values: Mapping[str, Any]) -> dict[str, Array]:
        """Return the tensors of a site's contribution. An error names no value, so the coordinator may read it."""
        if not isinstance(values, Mapping) or values.keys() != self.channels.keys():
            raise AlgorithmError(f"contribute must return a dict with the channels of ask: {sorted(self.channels)}")
        if (packed := as_packed(values.get(UPDATE))) and packed.schema == self.schema == self._update_schema:
            return packed
        tensors = {}
        for name, channel in self.channels.items():
            parts = [values[name]] if channel.shape is not None else self._by_tensor(name, values[name])
            for spec, part in zip(self._specs[name].tensors, parts, strict=True):
                tensors[spec.name] = _fitted(spec, part, f"contribute: the channel {name!r}")
        return tensors

    def unpack(self, mean: Callable[[int, int], Floats], exact: Mapping[str, Any]) -> dict[str, Any]:
        """Return the totals by channel, and under `SPREADS` those of shared grids.

        Args:
            mean: Reads the weighted mean of the float32 tensors, given the index of an element and a count.
            exact: The totals of the float64 tensors, by name.
        """
        begins = self.weighted.begins

        def read(name: str, tensor: str | None, begin: int, count: int) -> Floats:
            return mean(begins[self._name(name, tensor)] + begin, count)

        def total(name: str, channel: Channel) -> Any:
            if not isinstance(channel, Mean):
                return exact[self._name(name)]
            if channel.shape is None:
                return Tensors(self._update_schema, partial(read, name), apart=())
            (spec,) = self._specs[name].tensors
            return read(name, tensor=None, begin=0, count=spec.elements).reshape(spec.shape)

        totals = {name: total(name, channel) for name, channel in self.channels.items()}
        is_shared = self.rounding and spreads_spec(self.rounding.grids)
        return totals | {SPREADS: exact[SPREADS]} if is_shared else totals

    def tensor_names(self, channel: str) -> list[str]:
        """Return the names of a channel's tensors in an upload."""
        return list(self._specs[channel].specs)

    def _name(self, channel: str, tensor: str | None = None) -> str:
        """Name a tensor of the upload. A plain update has the names of the model."""
        if tensor is None:
            return channel
        if len(self.channels) == 1:
            return tensor
        return f"{channel}/{tensor}"

    def _specs_of(self, name: str) -> TensorSchema:
        """Return the tensors of a channel: one, or without a shape one for each tensor of the model."""
        channel = self.channels[name]
        if channel.shape is None:
            return _prefixed(self._update_schema, self._name(name, ""))
        shape = tuple(map(index, np.atleast_1d(channel.shape)))  # 3 becomes (3,), and `index` refuses a float
        if min(shape, default=0) < 0:
            raise AlgorithmError(f"ask: the channel {name!r} has the shape {shape}; state each size")
        dtype = DType.F32 if isinstance(channel, Mean) else DType.F64
        return TensorSchema(tensors=(TensorSpec(name=name, dtype=dtype, shape=shape),))

    def _by_tensor(self, name: str, value: object) -> list[Any]:
        """Return the arrays of a channel without a shape, in the order of the model's tensors."""
        names = self._update_schema.specs.keys()
        if not isinstance(value, Mapping) or value.keys() != names:
            raise AlgorithmError(f"contribute: the channel {name!r} has no shape, so give each tensor of the model")
        return [value[tensor] for tensor in names]


@lru_cache(maxsize=4)  # once for a job, since a model may have thousands of tensors
def _prefixed(schema: TensorSchema, prefix: str) -> TensorSchema:
    return TensorSchema.of(replace(spec, name=prefix + spec.name) for spec in schema.tensors)


@lru_cache(maxsize=4)
def _joined(parts: Sequence[TensorSchema]) -> tuple[TensorSchema, TensorSchema, TensorSchema]:
    """Return all tensors of an upload, the weighted ones, and the exact ones."""
    specs = [spec for part in parts for spec in part.tensors]
    weighted = TensorSchema.of(spec for spec in specs if spec.dtype is DType.F32)
    exact = TensorSchema.of(spec for spec in specs if spec.dtype is DType.F64)
    return TensorSchema.of(specs), weighted, exact


def _check(channels: object, traits: Traits) -> None:
    """Refuse a result of ``ask`` that is malformed, or that the algorithm's traits do not allow."""
    if not isinstance(channels, Mapping) or not channels:
        raise AlgorithmError("ask must return a dict with at least one channel; to end, return state.complete()")
    for name, channel in channels.items():
        is_sum_without_shape = isinstance(channel, Sum) and channel.shape is None
        if not isinstance(channel, Mean | Sum | Each) or is_sum_without_shape:
            raise AlgorithmError(f"ask: the channel {name!r} is {channel!r}; use Mean(), Sum(shape) or Each(shape)")
        if not isinstance(name, str) or "/" in name:
            raise AlgorithmError(f"ask: a channel has the name {name!r}; use a string without '/'")
        if isinstance(channel, Each) and not traits.reads_each_site:
            raise AlgorithmError(f"ask: the channel {name!r} is Each; declare the trait reads_each_site")
        if isinstance(channel, Mean) and not traits.trains:
            raise AlgorithmError(f"ask: the channel {name!r} is a Mean, but only a training has a weight; use Sum")
        is_plain_update = name == UPDATE and channel.shape is None
        if not traits.has_site_code and not is_plain_update:
            sent = f"with has_site_code=False, sites send only {UPDATE!r}, without a shape"
            raise AlgorithmError(f"ask: {sent}; remove the channel {name!r} or the trait")


def _fitted(spec: TensorSpec, value: Any, what: str) -> Array:
    """Return a site's value as the tensor that was asked for. ``what`` names it in an error."""
    array = as_floats(value, what)
    if array.shape != spec.shape:
        error = AlgorithmError(f"{what} has another shape than {spec.shape}; return the one that ask has stated")
        error.add_note(f"it has {array.shape}")  # not in the message, which leaves the site: it may count rows
        raise error
    if array.ndim and np.asarray(value).dtype == bool:
        raise AlgorithmError(f"{what} has booleans, whose matrix product does not count; convert them to float first")
    if spec.dtype is DType.F64 and not (np.abs(array) <= LARGEST).all():
        raise AlgorithmError(
            f"{what} is not finite, or above {LARGEST:.4g}; leave out missing values, or use larger units"
        )
    with np.errstate(over="ignore"):  # infinite values are refused later, when the update is added
        return array.astype(spec.dtype.numpy, copy=False)
