"""The queries of a round, without I/O: the checks of a query and of an answer, and the run of the generator.

Each site answers a query with integers. `Algorithm.queries` is a generator that yields a query, and receives the total
of the answers. The aggregator drives it through `QueryRun`. Each site checks the query again, and checks its answer
before sending it.
"""

import math
from collections.abc import Generator, Mapping
from operator import index
from typing import Any, Final

import numpy as np

from fedjob_protocol._numerics.accumulator import Sums
from fedjob_protocol._numerics.tensors import Array
from fedjob_protocol._steps.lazy_arrays import as_floats
from fedjob_protocol.algorithms._channels import Query
from fedjob_protocol.algorithms._interface import Algorithm, AlgorithmError, State

MAX_QUERIES: Final = 1000
"""The most queries in one round."""
MAX_ANSWER_VALUES: Final = 1 << 24
MAX_QUERY_VALUES: Final = 1 << 21
"""The most values in all arrays of a query together."""
MAX_QUERY_ARRAYS: Final = 64
MAX_DIMENSIONS: Final = 16
MAX_TEXT: Final = 200
"""The most characters in a query's description, and in the name of an array."""


def checked_query(query: object) -> Query:
    """Return a query as every site gets it: its shape is a tuple, and its arrays are read-only copies in float64."""
    if not isinstance(query, Query):
        raise AlgorithmError(f"queries yielded {type(query).__name__}; yield Query(shape)")
    sizes = query.shape if isinstance(query.shape, tuple | list) else [query.shape]
    try:
        shape = tuple(map(index, sizes))
    except TypeError:
        raise AlgorithmError(f"queries: a query has the shape {query.shape!r}; state each size as an integer") from None
    is_empty = any(size < 1 for size in shape)
    if is_empty or math.prod(shape) > MAX_ANSWER_VALUES or len(shape) > MAX_DIMENSIONS:
        limits = f"1 to {MAX_ANSWER_VALUES} values, in at most {MAX_DIMENSIONS} dimensions"
        raise AlgorithmError(f"queries: a query has the shape {shape}; ask for {limits}")
    unchecked: object = query.arrays
    if not isinstance(unchecked, Mapping) or len(unchecked) > MAX_QUERY_ARRAYS:
        raise AlgorithmError(f"queries: the arrays of a query must be a dict with at most {MAX_QUERY_ARRAYS} entries")
    if not all(isinstance(text, str) and len(text) <= MAX_TEXT for text in (query.about, *unchecked)):
        raise AlgorithmError(f"queries: about and the names of arrays must be strings of at most {MAX_TEXT} characters")
    arrays = {name: _read_only_copy(name, unchecked[name]) for name in sorted(unchecked)}
    count = sum(array.size for array in arrays.values())
    if count > MAX_QUERY_VALUES:
        raise AlgorithmError(f"queries: the arrays of a query have {count} values; send at most {MAX_QUERY_VALUES}")
    return Query(shape, arrays, about=query.about)


def _read_only_copy(name: str, value: object) -> Array:
    array = np.array(as_floats(value, f"queries: the array {name!r}"), dtype="<f8")
    if not np.isfinite(array).all():
        raise AlgorithmError(f"queries: the array {name!r} is not finite; replace NaN and infinity by a number")
    array.flags.writeable = False
    return array


def checked_answer(query: Query, value: object) -> Sums:
    """Return a site's answer as int64, without a copy if possible. Errors leave the site, so they name no value."""
    array = np.asarray(value)
    has_integers = array.dtype.kind in "iu"  # signed or unsigned
    if not has_integers or not np.can_cast(array.dtype, np.int64):
        problem = f"answer returned {type(value).__name__} of {array.dtype}"
        raise AlgorithmError(f"{problem}; return int64, and round fractions to a fixed unit first")
    if array.shape != query.shape:
        error = AlgorithmError(f"answer returned another shape than {query.shape}; return the one of the query")
        error.add_note(f"it has {array.shape}")  # not in the message, since it may be a number of rows
        raise error
    return np.asarray(array, dtype="<i8", order="C")


class QueryRun:
    """One run of `Algorithm.queries`. It does not catch the algorithm's exceptions."""

    def __init__(self, algorithm: Algorithm, state: State) -> None:
        self._algorithm = algorithm
        self._initial_state = state
        self._generator: Generator[Query, Any, object] | None = None
        self.count = 0
        """The number of queries so far."""
        self.state: State | None = None
        """The generator's result, once it has returned."""

    def advance(self, total: Sums | None) -> Query | None:
        """Pass on the total of the last query, if there was one; return the next query, or ``None`` at the end."""
        if self._generator is None:
            generator: object = self._algorithm.queries(self._initial_state)
            if not isinstance(generator, Generator):
                raise AlgorithmError(f"queries returned {type(generator).__name__}; write it with yield Query(shape)")
            self._generator = generator
        try:
            query = self._generator.send(total)
        except StopIteration as end:
            if not isinstance(end.value, State):
                problem = f"queries returned {type(end.value).__name__}"
                raise AlgorithmError(f"{problem}; end it with return state, or state.with_arrays(...)") from None
            self.state = end.value.replace(round=self._initial_state.round)
            return None
        self.count += 1
        if self.count > MAX_QUERIES:
            raise AlgorithmError(f"queries: more than {MAX_QUERIES} in one round; continue in the next round")
        return checked_query(query)
