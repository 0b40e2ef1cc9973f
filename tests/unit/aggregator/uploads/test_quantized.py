"""Updates in Float16, as the client builds them, against the real application."""

import json

import numpy as np
import pytest
import safetensors.numpy
from hypothesis import given, settings
from hypothesis import strategies as st

from fedjob_aggregator._uploads.verification import DeltaCheck, Verifier
from fedjob_client._differential.clients import clipped
from fedjob_client._secure.summand import summand_of
from fedjob_client._secure.updates import UpdateSum
from fedjob_client._tasks.delivery.partial_sum import PartialSum
from fedjob_client._training.encoding import encode_update
from fedjob_client._training.quantization import narrowed
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._numerics.accumulator import NumpyKernels
from fedjob_protocol._numerics.quantization import BLOCK, SCALES
from fedjob_protocol._numerics.tensors import DType, TensorSchema, encode, xxh3_of
from fedjob_protocol.aggregator_api import SumRule, TrainingReport, Weighting
from tests.unit.aggregator.harness import running
from tests.unit.aggregator.uploads.test_partial_sums import body_of, send
from tests.unit.client.secure.test_large_updates import parts_of

SHAPES = {"a": (3, 7001), "b": (5,), "c": (0, 3), "d": (613, 587), "e": ()}
MODEL = {name: np.zeros(shape, np.float32) for name, shape in SHAPES.items()}
SCHEMA = TensorSchema.of_arrays(MODEL)


def plain(client):
    random = np.random.default_rng(client)
    arrays = {name: random.normal(0, 0.01 * (client + 1), shape).astype(np.float32) for name, shape in SHAPES.items()}
    return encode_update(arrays, 10, TrainingReport())


def narrow(update):
    return narrowed(update, MODEL, frozenset("ad"))


def file_of(update):
    return b"".join(update.blocks)


def widened_by_hand(body):
    """Read the file with the library safetensors, and apply the format's definition."""
    arrays = safetensors.numpy.load(body)
    scales = list(arrays.pop(SCALES))
    for name in "ad":
        factors = [scales.pop(0) for _ in range(0, arrays[name].size, BLOCK)]
        arrays[name] = arrays[name] * np.repeat(factors, BLOCK)[: arrays[name].size].reshape(SHAPES[name])
    assert not scales
    return arrays


async def committed(folder, bodies, changes, **options):
    async with running(folder, **options) as api:
        await api.initialise(MODEL)
        _, view, _ = await api.open(1, **changes)
        if callable(bodies):
            assert await send(api, bodies(SumRule.model_validate(view["sumRule"])), "0-2") == [0, 1, 2]
        for client, body in enumerate(() if callable(bodies) else bodies):
            status, answer, _ = await api.upload(1, client, body)
            assert status == 200, answer
        record = (await api.wait(1))["record"]
        return record["digest"], record["judgements"]


@pytest.mark.costly
@pytest.mark.parametrize("strategy", [{}, {"parameters": {"clipNorm": 8}}, {"name": "Median"}], ids=str)
async def test_every_way_adds_the_numbers_that_the_file_stands_for(tmp_path, strategy):
    updates = [narrow(plain(client)) for client in range(3)]
    bodies, changes = [*map(file_of, updates)], {"strategy": strategy, "updateType": "Float16", "hasHosts": True}

    def partial_sum(rule):
        total, party = PartialSum(SCHEMA, rule), UpdateSum("", rule, None)
        for client, update in enumerate(updates):
            assert total.add(client, update)
            party.add(client, update)
        assert parts_of(party.input())[0] == total.accumulator.sums.tobytes()
        return body_of(total)

    expected = await committed(tmp_path / "wide", [encode(widened_by_hand(body)) for body in bodies], changes)
    assert len(expected[1]) == 2 or "parameters" not in strategy
    assert await committed(tmp_path / "memory", bodies, changes) == expected
    assert await committed(tmp_path / "disk", bodies, changes, staging_bytes=0) == expected
    assert "name" in strategy or await committed(tmp_path / "host", partial_sum, changes) == expected


def test_a_party_makes_any_range_of_the_integers_that_a_host_adds():
    rule, update = SumRule(scale_bits=30, weighting=Weighting.EXAMPLES, participants=3), narrow(plain(0))
    total = PartialSum(SCHEMA, rule)
    assert total.add(0, update)
    summand, _ = summand_of(update, rule)
    sums = np.zeros(SCHEMA.elements, np.int64)
    for begin in range(0, sums.size, 1001):
        summand.add_sums(sums[begin : begin + 1001], begin)
    np.testing.assert_array_equal(sums, total.accumulator.sums)


def test_a_party_keeps_a_rounded_update_within_the_bound_of_differential_privacy():
    rule, excesses = SumRule(scale_bits=40, weighting=Weighting.UNIFORM, participants=3, clip_norm=1.0), []
    for seed in range(6):
        update, party = narrow(clipped(plain(seed), 1.0)), UpdateSum("", rule, None)
        party.add(0, update)
        squares = (np.square(array, dtype=float).sum() for array in widened_by_hand(file_of(update)).values())
        excesses.append(sum(squares) > 1)
        assert np.linalg.norm(np.frombuffer(parts_of(party.input())[0], "<i8") / 2.0**40) <= 1 + 1e-7
    assert any(excesses)


@pytest.mark.parametrize(("number", "changes"), [(1, {}), (1, {"updateType": "Int8"}), (0, {"updateType": "Float16"})])
async def test_only_the_type_of_the_job_is_taken_and_never_as_a_model(api, number, changes):
    if number:
        await api.initialise(MODEL)
    await api.open(number, clients=1, **changes)
    _, answer, _ = await api.upload(number, 0, file_of(narrow(plain(0))))
    assert answer["code"] == "wrong-dtype"


BODY = file_of(narrow(plain(0)))
DATA_BEGIN = 8 + int.from_bytes(BODY[:8], "little")


def verified(body, step=1 << 20):
    check = DeltaCheck(SCHEMA, NumpyKernels(), 1e9)
    verifier = Verifier(check, len(body), [DType.F16])
    for begin in range(0, len(body), step):
        verifier.feed(memoryview(body)[begin : begin + step])
    verifier.finish(xxh3_of(body))
    return check


def rewritten(order=(SCALES, "b", "c", "e", "a", "d"), **changes):
    arrays, entries, data = safetensors.numpy.load(BODY) | changes, {}, b""
    for name in order:
        kind, end = {4: "F32", 2: "F16", 1: "I8"}[arrays[name].itemsize], len(data) + arrays[name].nbytes
        entries[name] = {"dtype": kind, "shape": arrays[name].shape, "data_offsets": [len(data), end]}
        data += arrays[name].tobytes()
    head = json.dumps(entries).encode()
    head += b" " * (-len(head) % 8)
    return len(head).to_bytes(8, "little") + head + data


def with_factor(value):
    scales = safetensors.numpy.load(BODY)[SCALES].copy()
    scales[-1] = value
    return rewritten(**{SCALES: scales})


@pytest.mark.parametrize("step", [4104, 1 << 20])
@pytest.mark.parametrize(
    ("make", "code", "text"),
    [
        (lambda: with_factor(np.nan), ErrorCode.NON_FINITE, "tensor 'd' has the value nan at [612, 180]"),
        (lambda: with_factor(3e38), ErrorCode.NON_FINITE, "tensor 'd'"),
        (lambda: with_factor(1e30), ErrorCode.VALUE_OUT_OF_RANGE, "tensor 'd'"),
        (lambda: rewritten(a=np.full((3, 7001), np.inf, np.float16)), ErrorCode.NON_FINITE, "'a' has the value inf"),
        (lambda: rewritten(e=np.float32("nan")), ErrorCode.NON_FINITE, "tensor 'e'"),
        (lambda: rewritten("bcead"), ErrorCode.MALFORMED_WEIGHTS, "need the F32 tensor"),
        (lambda: rewritten(**{SCALES: np.ones(3, np.float32)}), ErrorCode.MALFORMED_WEIGHTS, "of shape [745]"),
        (lambda: rewritten([*"bcead", SCALES]), ErrorCode.MALFORMED_WEIGHTS, "order the tensors"),
        (lambda: rewritten(a=np.ones((7001, 3), np.float16)), ErrorCode.WRONG_SHAPE, "tensor 'a'"),
        (lambda: rewritten([SCALES, *"cead"]), ErrorCode.WRONG_NAMES, "1 tensors are missing"),
        (lambda: BODY[:-8], ErrorCode.MALFORMED_WEIGHTS, "the file has"),
    ],
)
def test_an_invalid_update_is_refused_with_its_cause(make, code, text, step):
    with pytest.raises(Refusal) as caught:
        verified(make(), step)
    assert caught.value.code is code
    assert text in caught.value.detail


def test_a_few_values_beyond_the_sums_are_noted():
    assert (verified(rewritten()).limit, verified(with_factor(1e6)).limit) == (np.inf, 1e9)


@settings(max_examples=100, deadline=None)
@given(st.integers(0, DATA_BEGIN + 3100), st.integers(0, 255))
def test_a_changed_byte_is_refused_or_gives_finite_values(position, value):
    body = BODY[:position] + bytes([value]) + BODY[position + 1 :]
    try:
        verified(body)
    except Refusal:
        return
    assert all(np.isfinite(array).all() for array in widened_by_hand(body).values())
