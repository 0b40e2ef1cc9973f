"""Convert between an app's arrays and the job's model, which is sorted by name and has only float32 and float64.

A Flower app relies on the order of its arrays, and may have integers, complex numbers and infinite values. So the job's
spec records the order, types are restored from a layout, and infinite values are *masked* as zeros. Both the clients
and the process of the `ServerApp` use this.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import numpy as np
from flwr.app import Array as FlowerArray
from flwr.app import ArrayRecord, RecordDict

from fedjob_client.errors import TrainerError
from fedjob_client.trainer import Array, Params


def order_of(names: Iterable[str]) -> list[int]:
    """Return the position of each name among the sorted ones, such as ``[1, 0]`` for ``weight, bias``.

    Names that are all numbers tell their order themselves, and give an empty list.
    """
    stored = [_stored_name(name) for name in names]
    positions = {name: position for position, name in enumerate(sorted(stored))}
    return [] if all(name.isdigit() for name in stored) else [positions[name] for name in stored]


def in_order(params: Params, order: Sequence[int]) -> Params:
    """Return the job's model in the app's order."""
    if all(name.isdigit() for name in params):
        return {name: params[name] for name in sorted(params, key=int)}
    if len(order) != len(params):
        raise TrainerError(
            f"spec.model.parameters.order has {len(order)} numbers, the model {len(params)} arrays: write "
            "the manifest again with fedjob init --flower"
        )
    by_name = sorted(params)
    return {by_name[position]: params[by_name[position]] for position in order}


def arrays_in(content: RecordDict) -> ArrayRecord:
    """Return the first array record of a message, or an empty one."""
    return next(iter(content.array_records.values()), ArrayRecord())


def describe_arrays(content: RecordDict) -> None:
    """Add the types and shapes, which a client of Flower's older API leaves empty in its reply."""
    for item in arrays_in(content).values():
        if item.data and not item.dtype:
            array = item.numpy()
            item.dtype = str(array.dtype)
            item.shape = array.shape


def record_of(params: Params) -> ArrayRecord:
    """Return the job's model with the app's names."""
    return ArrayRecord({str(int(name)) if name.isdigit() else name: FlowerArray(params[name]) for name in params})


def model_of(record: Mapping[str, Any]) -> Params:
    """Return an app's arrays as a model of the job."""
    return {_stored_name(name): shared(array.numpy()) for name, array in record.items()}


def shared(array: Array) -> Array:
    """Convert an array to a type of the job's model. Integers become float64, so that their mean is exact."""
    if array.dtype.kind not in "biufc":  # booleans, signed and unsigned integers, floats, complex numbers
        raise TrainerError(f"an array of type {array.dtype} cannot be averaged; send it in a ConfigRecord")
    if array.dtype.kind == "c":
        array = np.stack([array.real, array.imag], axis=-1)
    fits_float32 = array.dtype.kind == "f" and array.dtype.itemsize <= np.dtype(np.float32).itemsize
    return array.astype(np.float32 if fits_float32 else np.float64, copy=False)


def places(record: Mapping[str, Any], model: Params) -> dict[str, str]:
    """Return the model's name for each array of a reply, which may have fewer arrays, or name them differently.

    Raises:
        TrainerError: The model has no place for one.
    """
    shapes = {name: _stored_shape(array) for name, array in record.items()}
    model_names = {name: _stored_name(name) for name in record}
    if all(place in model and model[place].shape == shapes[name] for name, place in model_names.items()):
        return model_names
    # The names do not match, so each array takes the model's next one of the same shape.
    remaining = iter(model)
    for name, shape in shapes.items():
        place = next((place for place in remaining if model[place].shape == shape), None)
        if place is None:
            raise TrainerError(
                f"the initial model has no place for the array {name!r} of shape {shape}; start the strategy with "
                "all arrays that clients return, in their order and shapes"
            )
        model_names[name] = place
    return model_names


def filled(layout: Mapping[str, Any], model: Params) -> ArrayRecord:
    """Return the values of the job's model with the names and types of other arrays."""
    typed = {name: _typed(model[place], np.dtype(layout[name].dtype)) for name, place in places(layout, model).items()}
    return ArrayRecord({name: FlowerArray(array) for name, array in typed.items()})


def without_values(content: RecordDict) -> RecordDict:
    """Return a message's content with only the names, types and shapes of its arrays."""
    layouts = {
        key: ArrayRecord({name: FlowerArray(item.dtype, item.shape, item.stype, b"") for name, item in record.items()})
        for key, record in content.array_records.items()
    }
    return RecordDict({**content, **layouts})


def infinities(model: Params) -> Params:
    """Return the arrays with infinite values, such as attention masks. The job's model has zeros in their place."""
    return {name: array for name, array in model.items() if np.isinf(array).any()}


def masked(model: Params, infinite: Params) -> Params:
    """Replace by zeros the infinite values that the initial model has, too; ``infinite`` are its `infinities`."""
    masks = {name: np.isinf(initial) & (model[name] == initial) for name, initial in infinite.items()}
    return model | {name: np.where(mask, 0, model[name]) for name, mask in masks.items()}


def unmasked(model: Params, infinite: Params) -> Params:
    """Undo `masked`."""
    masks = {name: np.isinf(initial) & (model[name] == 0) for name, initial in infinite.items()}
    return model | {name: np.where(mask, infinite[name], model[name]) for name, mask in masks.items()}


def _typed(array: Array, dtype: np.dtype[Any]) -> Array:
    if dtype.kind == "c":
        array = array[..., 0] + 1j * array[..., 1]
    is_integral = dtype.kind in "biu"
    return np.asarray(np.rint(array) if is_integral else array, dtype)


def _stored_shape(array: Any) -> tuple[int, ...]:
    """Return the shape of a Flower array in the job's model, where a complex number is a last axis of two floats."""
    return (*array.shape, 2) if "complex" in array.dtype else tuple(array.shape)


def _stored_name(name: str) -> str:
    """Name the arrays of a list 0000, 0001 and so on, which sorts them."""
    return f"{int(name):04}" if name.isdigit() else name
