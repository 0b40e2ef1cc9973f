"""A site decodes only queries that an algorithm could have asked."""

import numpy as np
import pytest

from fedjob_protocol._steps.queries import MAX_QUERY_VALUES, MAX_TEXT
from fedjob_protocol._steps.query_format import decode_query, encode_query
from fedjob_protocol.algorithms import Query


def test_arrays_arrive_sorted_aligned_and_read_only():
    sent = {"table": np.arange(6.0).reshape(2, 3), "empty": np.empty((0, 5)), "number": np.array(7.0)}
    _, query = decode_query(encode_query(1, Query((2,), sent)))
    assert query is not None
    assert list(query.arrays) == sorted(sent)
    for name, array in query.arrays.items():
        assert np.array_equal(array, sent[name])
        assert array.flags.aligned
        assert not array.flags.writeable


@pytest.mark.parametrize(
    ("query", "fault"),
    [
        (Query((0,)), "has the shape"),
        (Query((1,), about="a" * (MAX_TEXT + 1)), "characters"),
        (Query((1,), {"a": np.ones(2), "b": np.array(np.nan)}), "not finite"),
        (Query((1,), {"a": np.broadcast_to(0.0, MAX_QUERY_VALUES + 1)}), "send at most"),
    ],
)
def test_a_query_beyond_the_limits_is_refused(query, fault):
    with pytest.raises(ValueError, match=fault):
        decode_query(encode_query(1, query))
