"""Bad uploads to a real aggregator: refused with their error code, named in the record, and in no model."""

import itertools
import pickle
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

import numpy as np
import pytest

from fedjob_protocol._numerics.tensors import encode
from tests.support.aggregators import JOB, Aggregator, aggregator
from tests.support.waiting import wait_until

SMALL, LARGE = 40, 700_000
"""Elements of the model's second tensor: an upload that is read in one piece, and one that is staged."""
GOOD, BAD = (0, 1), 2
NAN, ONE = np.float32("nan"), np.float32(1)


def delta(elements: int, client: int, **changed: np.ndarray) -> bytes:
    """Build an update of a client."""
    numbers = np.random.default_rng(client).standard_normal(elements, dtype=np.float32)
    return encode({"a": np.ones((2, 3), np.float32), "b": numbers, **changed})


@dataclass(frozen=True)
class Pair:
    """Two aggregators, one with a bad client and one without."""

    tried: Aggregator
    reference: Aggregator
    elements: int
    numbers: Iterator[int] = field(default_factory=lambda: itertools.count(1))

    def open(self, **settings: float) -> int:
        """Open the next round: the good clients are enough for it."""
        number = next(self.numbers)
        self.tried.open(number, clients=(*GOOD, BAD), minReports=len(GOOD), **settings)
        self.reference.open(number, clients=GOOD)
        return number

    def close(self, number: int, *, failed: bool) -> dict:
        """Upload the good updates and fail the bad client if needed. Both models must then be equal."""
        if not failed:
            boot = self.tried.announcement["bootId"]
            report = {"jobUid": JOB, "term": 1, "attempt": 1, "bootId": boot, "reason": "ClientLost", "message": ""}
            assert self.tried.call("PUT", f"/v1/rounds/{number}/failures/{BAD}", report)[0] == 200
        for side in (self.tried, self.reference):
            for client in GOOD:
                status, answer = side.upload(number, client, delta(self.elements, client))
                assert status == 200 or answer["code"] == "already-reported", answer
        record = self.tried.wait(number)["record"]
        assert record["digest"] == self.reference.wait(number)["record"]["digest"]
        assert sorted(item["client"] for item in record["contributors"]) == list(GOOD)
        return record


@pytest.fixture(scope="module", params=[SMALL, LARGE], ids=["small", "large"])
def pair(request, tmp_path_factory) -> Iterator[Pair]:
    folder = tmp_path_factory.mktemp("pair")
    model = {"a": np.zeros((2, 3), np.float32), "b": np.zeros(request.param, np.float32)}
    with aggregator(folder / "tried") as tried, aggregator(folder / "reference") as reference:
        assert tried.initialise(model)["digest"] == reference.initialise(model)["digest"]
        yield Pair(tried, reference, request.param)


WRONG: dict[str, tuple[Callable[[int], bytes], str]] = {
    "not a number": (lambda size: delta(size, BAD, b=np.where(np.arange(size) == size // 2, NAN, ONE)), "non-finite"),
    "infinity": (lambda size: delta(size, BAD, a=np.full((2, 3), -np.inf, np.float32)), "non-finite"),
    "other shape": (lambda size: delta(size, BAD, a=np.ones((3, 2), np.float32)), "wrong-shape"),
    "shorter": (lambda size: delta(size - 1, BAD), "wrong-shape"),
    "one tensor more": (lambda size: delta(size, BAD, c=np.ones(1, np.float32)), "wrong-names"),
    "float64": (lambda size: delta(size, BAD, a=np.ones((2, 3))), "wrong-dtype"),
    "too far": (lambda size: delta(size, BAD, a=np.full((2, 3), 3e30, np.float32)), "value-out-of-range"),
    "ten times": (lambda size: delta(10 * size + 100_000, BAD), "too-large"),
    "pickle": (
        lambda size: pickle.dumps({"a": np.ones((2, 3), np.float32), "b": np.zeros(size, np.float32)}),
        "malformed-weights",
    ),
    "cut, and announced so": (lambda size: delta(size, BAD)[:-8], "malformed-weights"),
    "nothing": (lambda _: b"", "malformed-weights"),
}


@pytest.mark.parametrize(("make", "code"), WRONG.values(), ids=WRONG)
def test_a_wrong_update_is_refused_whole_and_the_model_is_that_of_a_run_without_its_client(pair, make, code):
    number = pair.open()
    status, answer = pair.tried.upload(number, BAD, make(pair.elements))
    assert (status, answer.get("code")) == (413 if code == "too-large" else 422, code), answer
    record = pair.close(number, failed=True)
    assert [(refused["client"], refused["code"]) for refused in record["refused"]] == [(BAD, code)]
    assert [failure["client"] for failure in record["failed"]] == [BAD]
    assert record["closeReason"] == "AllReported"


@pytest.mark.parametrize(
    ("changes", "code"),
    [
        ({"Fedjob-Examples": "-1"}, "bad-examples"),
        ({"Fedjob-Examples": "many"}, "bad-examples"),
        ({"Fedjob-Digest": "xxh3-128:" + "0" * 32}, "digest-mismatch"),
        ({"Fedjob-Digest": "md5:1"}, "bad-request"),
        ({"Fedjob-Boot-Id": "another"}, "wrong-boot"),
        ({"Fedjob-Attempt": "7"}, "round-conflict"),
        ({"Fedjob-Job-Uid": "another"}, "wrong-job"),
        ({"Content-Type": "application/x-pickle"}, "unsupported-media"),
    ],
    ids=lambda value: value if isinstance(value, str) else next(iter(value)),
)
def test_an_update_with_wrong_headers_is_refused_and_never_aggregated(pair, changes, code):
    number = pair.open()
    body = delta(pair.elements, BAD)
    headers = pair.tried.headers(body) | changes
    status, answer = pair.tried.call("PUT", f"/v1/rounds/{number}/updates/{BAD}", body, headers)
    assert status >= 400
    assert answer["code"] == code, answer
    pair.close(number, failed=False)


def test_an_interrupted_upload_is_reported_and_can_be_retried(pair):
    number = pair.open()
    body = delta(pair.elements, BAD)
    pair.tried.half_upload(number, BAD, body).close()
    wait_until(lambda: pair.tried.get(f"/v1/rounds/{number}")["refused"], "the broken upload in the round's view")
    view = pair.tried.get(f"/v1/rounds/{number}")
    assert [(item["client"], item["code"]) for item in view["refused"]] == [(BAD, "truncated")]
    assert not view["failed"]
    assert [item["code"] for item in pair.close(number, failed=False)["refused"]] == ["truncated"]


def test_the_same_upload_twice_counts_once_and_another_one_is_refused(pair):
    number = pair.open()
    body = delta(pair.elements, GOOD[0])
    first, again = (pair.tried.upload(number, GOOD[0], body) for _ in range(2))
    other = pair.tried.upload(number, GOOD[0], delta(pair.elements, 7))
    assert (first[0], again[0]) == (200, 200)
    assert (other[0], other[1]["code"]) == (409, "already-reported")
    pair.close(number, failed=False)


def test_an_upload_to_a_round_that_is_over_and_to_one_that_is_not_open_is_refused(pair):
    number = pair.open()
    pair.close(number, failed=False)
    body = delta(pair.elements, BAD)
    for old in (number, number - 1):
        status, answer = pair.tried.upload(old, BAD, body)
        assert (status, answer["code"]) == (409, "round-closed")
    status, answer = pair.tried.upload(number + 1, BAD, body)
    assert (status, answer["code"]) == (409, "wrong-round")
    assert pair.tried.state()["committed"]["round"] == number


def test_an_upload_by_a_non_participant_is_refused(pair):
    number = pair.open()
    status, answer = pair.tried.upload(number, 9, delta(pair.elements, 9))
    assert (status, answer["code"]) == (403, "not-a-participant")
    pair.close(number, failed=False)


@pytest.mark.slow
def test_a_client_that_hangs_past_the_deadline_is_left_out(pair):
    number = pair.open(deadlineSeconds=5)
    for side in (pair.tried, pair.reference):
        for client in GOOD:
            assert side.upload(number, client, delta(pair.elements, client))[0] == 200
    record = pair.tried.wait(number)["record"]
    assert record["digest"] == pair.reference.wait(number)["record"]["digest"]
    assert (record["closeReason"], [failure["client"] for failure in record["failed"]]) == ("Deadline", [BAD])
    status, answer = pair.tried.upload(number, BAD, delta(pair.elements, BAD))
    assert (status, answer["code"]) == (409, "round-closed")


def test_a_body_that_is_announced_far_too_large_is_refused_before_it_is_sent(pair):
    number = pair.open()
    with pair.tried.half_upload(number, BAD, b"", announced=10**12) as connection:
        assert connection.recv(1024).startswith(b"HTTP/1.1 413 ")
    assert [item["code"] for item in pair.close(number, failed=True)["refused"]] == ["too-large"]
