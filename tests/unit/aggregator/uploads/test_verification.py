"""Reasons for rejecting an upload. Corruption in transit takes precedence."""

import math
from itertools import pairwise

import numpy as np
import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from fedjob_aggregator._uploads.verification import DeltaCheck, InitialCheck, Verifier, max_header_bytes
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._numerics.accumulator import NumpyKernels
from fedjob_protocol._numerics.tensors import TensorSchema, encode, read_header, xxh3_of

MODEL = {"bias": np.zeros(3), "weight": np.zeros((2, 5), np.float32)}
DELTA = TensorSchema.of_arrays(MODEL).as_delta()


def update(**changes):
    return {"bias": np.full(3, 0.5, np.float32), "weight": np.arange(10, dtype=np.float32).reshape(2, 5)} | changes


def delta_check(fitting=1e9):
    return DeltaCheck(DELTA, NumpyKernels(), fitting)


def verify(body, check=None, *, cuts=(), announced=None, total=None):
    verifier = Verifier(check or delta_check(), len(body) if total is None else total)
    edges = [0, *cuts, len(body)]
    for begin, end in pairwise(edges):
        if begin < end:
            verifier.feed(memoryview(body)[begin:end])
    return verifier.finish(announced or xxh3_of(body))


def refusal(body, check=None, **arguments):
    with pytest.raises(Refusal) as caught:
        verify(body, check, **arguments)
    return caught.value


@settings(max_examples=60)
@given(st.lists(st.integers(0, 30).map(lambda word: 8 * word), max_size=4).map(sorted))
def test_a_valid_update_passes_with_any_chunking(cuts):
    body = encode(update())
    check = delta_check(9.0)
    assert verify(body, check, cuts=[cut for cut in cuts if cut <= len(body)]) == read_header(body)
    assert check.limit == math.inf


@settings(max_examples=60)
@given(st.integers(0, 9), st.sampled_from([np.nan, np.inf, -np.inf]), st.integers(0, 30).map(lambda word: 8 * word))
def test_a_non_finite_value_is_reported_with_any_chunking(element, value, cut):
    weight = np.zeros((2, 5), np.float32)
    weight[divmod(element, 5)] = value
    body = encode(update(weight=weight))
    seen = refusal(body, cuts=[min(cut, len(body))])
    assert seen.code is ErrorCode.NON_FINITE
    assert seen.detail == f"tensor 'weight' has the value {value} at {list(divmod(element, 5))}"


@pytest.mark.parametrize(
    ("body", "code"),
    [
        (encode({"weight": update()["weight"]}), ErrorCode.WRONG_NAMES),
        (encode(update(more=np.zeros(1, np.float32))), ErrorCode.WRONG_NAMES),
        (encode(update(weight=np.zeros((5, 2), np.float32))), ErrorCode.WRONG_SHAPE),
        (encode(update(bias=np.zeros(3))), ErrorCode.WRONG_DTYPE),
        (b"\x80\x04\x95\x10\x00\x00\x00\x00\x00\x00\x00\x8c\x05hello\x94.", ErrorCode.MALFORMED_WEIGHTS),
        (b"", ErrorCode.MALFORMED_WEIGHTS),
        (b"1234567", ErrorCode.MALFORMED_WEIGHTS),
        (b"12345678", ErrorCode.MALFORMED_WEIGHTS),
        (encode(update())[:-4] + b"", ErrorCode.MALFORMED_WEIGHTS),
        (encode(update()) + b"\0\0\0\0", ErrorCode.MALFORMED_WEIGHTS),
    ],
)
@pytest.mark.parametrize("cuts", [(), (8,), (16,), (8, 16, 24)])
def test_an_unexpected_body_is_rejected(body, code, cuts):
    assert refusal(body, cuts=[cut for cut in cuts if cut < len(body)]).code is code


def test_a_header_that_is_longer_than_any_canonical_one_is_refused():
    body = encode(update(), {"comment": "x" * max_header_bytes(DELTA)})
    assert refusal(body).code is ErrorCode.TOO_LARGE
    assert verify(encode(update(), {"comment": "x" * 1000}))


def test_a_header_without_padding_is_rejected_with_a_remedy():
    text = encode(update())[8:].split(b"}}", 1)[0].rstrip() + b"}}"
    text += b" " * (4 - len(text) % 8)
    body = len(text).to_bytes(8, "little") + text + encode(update())[-52:]
    seen = refusal(body)
    assert (seen.code, "multiple of 8" in seen.detail) == (ErrorCode.MALFORMED_WEIGHTS, True)


@settings(max_examples=60)
@given(st.data())
def test_corruption_in_transit_is_reported_first(data):
    body = bytearray(encode(update()))
    announced = xxh3_of(bytes(body))
    body[data.draw(st.integers(0, len(body) - 1))] ^= 1 << data.draw(st.integers(0, 7))
    assert refusal(bytes(body), announced=announced).code is ErrorCode.DIGEST_MISMATCH


def test_a_few_values_may_be_too_large_for_the_sums_and_too_many_of_them_are_refused(monkeypatch):
    check = delta_check(8.0)
    verify(encode(update()), check)
    assert check.limit == 8.0
    monkeypatch.setattr("fedjob_aggregator._uploads.verification.MAX_LARGE", 0)
    seen = refusal(encode(update()), delta_check(8.0))
    assert seen.code is ErrorCode.VALUE_OUT_OF_RANGE
    assert "1 values are larger than 8: use a smaller learning rate, or scale the features" in seen.detail


@settings(max_examples=40)
@given(st.lists(st.integers(0, 30).map(lambda word: 8 * word), max_size=3).map(sorted))
def test_an_initial_model_passes_with_both_types(cuts):
    body = encode(MODEL)
    header = verify(body, InitialCheck(), cuts=[cut for cut in cuts if cut <= len(body)])
    assert header.schema == TensorSchema.of_arrays(MODEL)


@settings(max_examples=40)
@given(st.integers(0, 2), st.integers(0, 30).map(lambda word: 8 * word))
def test_an_initial_model_with_infinity_is_refused(element, cut):
    bias = np.zeros(3)
    bias[element] = np.inf
    body = encode(MODEL | {"bias": bias})
    seen = refusal(body, InitialCheck(), cuts=[min(cut, len(body))])
    assert (seen.code, f"[{element}]" in seen.detail) == (ErrorCode.NON_FINITE, True)


def test_an_initial_model_without_values_is_refused():
    assert refusal(encode({"a": np.zeros((0, 3))}), InitialCheck()).code is ErrorCode.MALFORMED_WEIGHTS


def test_an_initial_model_whose_doubles_are_not_aligned_is_refused():
    text = (
        b'{"a":{"dtype":"F32","shape":[1],"data_offsets":[0,4]},"b":{"dtype":"F64","shape":[1],"data_offsets":[4,12]}}'
    )
    text += b" " * (-len(text) % 8)
    body = len(text).to_bytes(8, "little") + text + bytes(12)
    assert "multiple of its element" in refusal(body, InitialCheck()).detail


def test_a_scalar_that_is_not_finite_is_named_without_an_index():
    body = encode({"s": np.array(np.nan)})
    assert refusal(body, InitialCheck()).detail == "tensor 's' has the value nan at []"
