"""A query as bytes, in the form that `fedjob_protocol._messages.query_api` describes."""

import math
from typing import Final

import numpy as np

from fedjob_protocol._messages.query_api import VALUE_BYTES, Posed
from fedjob_protocol._privacy.secure_api import Roster
from fedjob_protocol._steps.queries import MAX_QUERY_VALUES, checked_query
from fedjob_protocol.algorithms import AlgorithmError, Query

MAX_QUERY_BYTES: Final = VALUE_BYTES * MAX_QUERY_VALUES + (8 << 20)
"""With room for a roster."""
_LENGTH_BYTES: Final = 4


def count_of(query: Query) -> int:
    """Return the number of values in an answer."""
    return math.prod(query.shape) if isinstance(query.shape, tuple) else query.shape


def encode_query(number: int, query: Query | None, roster: Roster | None = None) -> bytes:
    """Encode a checked query, or the end of the queries."""
    arrays = query.arrays if query else {}
    posed = Posed.model_validate(
        {
            "number": number,
            "shape": query.shape if query else None,
            "about": query.about if query else "",
            "arrays": {name: array.shape for name, array in arrays.items()},
            "roster": roster,
        }
    )
    head = posed.model_dump_json(by_alias=True).encode()
    return b"".join([len(head).to_bytes(_LENGTH_BYTES, "little"), head, *(each.tobytes() for each in arrays.values())])


def decode_query(data: bytes) -> tuple[Posed, Query | None]:
    """Return the head and the query. Raises `ValueError` unless an algorithm could have asked it."""
    at = _LENGTH_BYTES + int.from_bytes(data[:_LENGTH_BYTES], "little")
    posed, arrays = Posed.model_validate_json(data[_LENGTH_BYTES:at]), {}
    if len(data) != at + VALUE_BYTES * sum(map(math.prod, posed.arrays.values())):
        raise ValueError("its length is not that of its arrays")
    for name, shape in posed.arrays.items():
        arrays[name] = np.frombuffer(data, "<f8", math.prod(shape), at).reshape(shape)
        at += arrays[name].nbytes
    try:
        return posed, None if posed.shape is None else checked_query(Query(posed.shape, arrays, about=posed.about))
    except AlgorithmError as error:
        raise ValueError(str(error)) from None
