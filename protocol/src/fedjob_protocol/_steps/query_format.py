"""Encode a query on its way from the aggregator to the sites.

The bytes are the length of the head in 4 bytes, the head (`Posed`) as JSON, and then the query's arrays in float64, all
little-endian. A head without a shape says that the queries have ended. Under secure aggregation, the first head also
has the roster, the list of all parties with their keys.
"""

import math
from typing import Final

import numpy as np

from fedjob_protocol._messages.query_api import VALUE_BYTES, Posed
from fedjob_protocol._privacy.secure_api import Roster
from fedjob_protocol._steps.queries import MAX_QUERY_VALUES, checked_query
from fedjob_protocol.algorithms import AlgorithmError, Query

MAX_QUERY_BYTES: Final = VALUE_BYTES * MAX_QUERY_VALUES + (8 << 20)
"""The longest encoded query: its arrays, and a head with room for a roster."""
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
    head_length = len(head).to_bytes(_LENGTH_BYTES, "little")
    array_bytes = [array.tobytes() for array in arrays.values()]
    return b"".join([head_length, head, *array_bytes])


def decode_query(data: bytes) -> tuple[Posed, Query | None]:
    """Return the head and the query. Raises `ValueError` unless an algorithm could have asked it."""
    head_length = int.from_bytes(data[:_LENGTH_BYTES], "little")
    offset = _LENGTH_BYTES + head_length
    posed = Posed.model_validate_json(data[_LENGTH_BYTES:offset])
    num_values = sum(map(math.prod, posed.arrays.values()))
    if len(data) != offset + VALUE_BYTES * num_values:
        raise ValueError("its length is not that of its arrays")
    arrays = {}
    for name, shape in posed.arrays.items():
        arrays[name] = np.frombuffer(data, "<f8", count=math.prod(shape), offset=offset).reshape(shape)
        offset += arrays[name].nbytes
    if posed.shape is None:
        return posed, None
    try:
        return posed, checked_query(Query(posed.shape, arrays, about=posed.about))
    except AlgorithmError as error:
        raise ValueError(str(error)) from None
