from hypothesis import given
from hypothesis import strategies as st

from fedjob_client._cuda.kernels import PARTIAL_BYTES, ROWS_PER_THREAD, max_tiles, rows_per_tile, shape_of

shapes = st.builds(shape_of, st.integers(1, 2000), st.sampled_from([1, 1, 2, 10, 100]))


@given(shape=shapes, examples=st.integers(1, 2**31))
def test_tiles_are_whole_steps_and_their_sums_fit(shape, examples):
    rows = rows_per_tile(shape, examples)
    assert rows % shape.threads == 0
    if shape.is_narrow:
        assert rows <= ROWS_PER_THREAD * shape.threads
    else:
        assert -(-examples // rows) * shape.outputs * 8 <= max(PARTIAL_BYTES, 16 * shape.outputs * 8)


@given(shape=shapes, examples=st.integers(1, 10**7), fewer=st.integers(1, 10**7))
def test_a_batch_needs_no_more_tiles_and_no_larger_ones_than_all_examples(shape, examples, fewer):
    batch = min(fewer, examples)
    assert -(-batch // rows_per_tile(shape, batch)) <= max_tiles(shape, examples)
    assert rows_per_tile(shape, batch) <= rows_per_tile(shape, examples)


def test_a_shape_uses_registers_if_it_fits():
    assert shape_of(1, 1).is_narrow
    assert shape_of(32, 1).is_narrow
    assert not shape_of(33, 1).is_narrow
    assert not shape_of(2, 3).is_narrow
