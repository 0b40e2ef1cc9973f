"""The partial sums of hosts, as the client builds them, against the real application."""

import numpy as np
import pytest

from fedjob_aggregator._http.access import may
from fedjob_client._tasks.delivery.partial_sum import PartialSum
from fedjob_client._training.encoding import encode_update
from fedjob_protocol._messages.partial_sums import SUM_MEDIA_TYPE, largest_sum
from fedjob_protocol._numerics.tensors import TensorSchema, encode, xxh3_of
from fedjob_protocol.aggregator_api import SumRule, TrainingReport
from tests.unit.aggregator.harness import JOB, MODEL, running

CLIENTS = 6
EXAMPLES = (3, 500, 17, 0, 40, 9)


def update_of(client):
    random = np.random.default_rng(client)
    return {name: random.normal(0, client + 0.1, array.shape).astype(np.float32) for name, array in MODEL.items()}


def sum_of(rule, *clients):
    partial = PartialSum(TensorSchema.of_arrays(MODEL), rule)
    for client in clients:
        assert partial.add(client, encode_update(update_of(client), EXAMPLES[client], TrainingReport()))
    return partial


def body_of(partial):
    return b"".join(partial.encoded().blocks)


async def opened(api, **changes):
    """Open round 1, and return its rule for sums."""
    await api.initialise()
    status, view, _ = await api.open(1, **{"clients": CLIENTS, "hasHosts": True} | changes)
    assert status == 200, view
    return SumRule.model_validate(view["sumRule"]) if "sumRule" in view else None


async def send(api, body, host="0-5", **changes):
    """Return the settled clients, or the code of the refusal."""
    headers = api.headers(body, examples=0, **{"Content-Type": SUM_MEDIA_TYPE}, **changes)
    status, answer, _ = await api.call("PUT", f"/v1/rounds/1/sums/{host}", data=body, headers=headers)
    return answer["settled"] if status == 200 else answer["code"]


async def send_singles(api, *clients):
    for client in clients:
        status, answer, _ = await api.upload(1, client, encode(update_of(client)), examples=EXAMPLES[client])
        assert status == 200, answer


async def result(api):
    record = (await api.wait(1))["record"]
    updates = sorted((item["client"], item["examples"], item["digest"]) for item in record["contributors"])
    return record["digest"], updates, record["judgements"]


@pytest.fixture
def of_singles(tmp_path_factory):
    async def run(**changes):
        async with running(tmp_path_factory.mktemp("singles")) as api:
            await opened(api, hasHosts=False, **changes)
            await send_singles(api, *range(CLIENTS))
            return await result(api)

    return run


@pytest.mark.parametrize(
    "changes",
    [{}, {"weighting": "Uniform"}, {"maxWeight": 20, "strategy": {"name": "FedAdam", "parameters": {"clipNorm": 5}}}],
    ids=["plain", "uniform", "clipped"],
)
async def test_sums_and_single_updates_give_the_same_record(api, of_singles, changes):
    rule = await opened(api, **changes)
    assert await send(api, body_of(sum_of(rule, 5, 3)), "3-5") == [3, 5]
    await send_singles(api, 4)
    assert await send(api, body_of(sum_of(rule, 2).merge(sum_of(rule, 0, 1))), "0-2") == [0, 1, 2]
    assert await result(api) == await of_singles(**changes)


async def test_no_client_counts_twice(api, of_singles):
    rule = await opened(api)
    await send_singles(api, 0)
    assert await send(api, body_of(sum_of(rule, 0, 1))) == [0], "it overlaps with a single update"
    for clients in ((1, 2), (1, 2), (2, 3)):
        assert await send(api, body_of(sum_of(rule, *clients))) == [0, 1, 2]
    await send_singles(api, 2)  # the same bytes as in the sum
    _, answer, _ = await api.upload(1, 1, encode(update_of(4)))
    assert answer["code"] == "already-reported"
    last = body_of(sum_of(rule, 3, 4, 5))
    assert await send(api, last) == [0, 1, 2, 3, 4, 5]
    assert await result(api) == await of_singles()
    assert await send(api, last) == "round-closed"


async def test_a_sum_with_a_failed_client_is_not_taken(api):
    rule = await opened(api)
    report = {"jobUid": JOB, "term": 1, "attempt": 1, "bootId": "boot", "reason": "TrainerError", "message": "no"}
    assert (await api.call("PUT", "/v1/rounds/1/failures/1", json=report))[0] == 200
    assert await send(api, body_of(sum_of(rule, 0, 1))) == [1]
    assert (await api.get("/v1/rounds/1"))["reported"] == []


async def test_a_refused_sum_leaves_no_trace(api, of_singles):
    rule = await opened(api)
    good = body_of(sum_of(rule, 0, 1))
    refusals = [
        ("digest-mismatch", good, {"digest": xxh3_of(b"other")}),
        ("malformed-weights", good[8:], {}),
        ("malformed-weights", good[:21], {}),
        ("malformed-weights", bytes(8) + good, {}),
        ("bad-request", good.replace(b'"client":1', b'"client":0'), {}),
        ("forbidden", good, {"host": "1-5"}),
        ("not-a-participant", good.replace(b'"client":1', b'"client":7'), {"host": "0-9"}),
        ("bad-request", good, {"host": "5-0"}),
        ("round-conflict", good, {"attempt": 2}),
        ("too-large", good + b" " * 300_000, {"host": "0-1"}),
    ]
    assert [await send(api, body, **changes) for _, body, changes in refusals] == [code for code, *_ in refusals]
    assert await send(api, body_of(sum_of(rule, *range(CLIENTS)))) == list(range(CLIENTS))
    assert await result(api) == await of_singles()


@pytest.mark.parametrize("parameters", [{}, {"clipNorm": 1}], ids=["unclipped", "clipped"])
async def test_a_sum_is_no_larger_than_its_updates_can_be(api, parameters):
    rule = await opened(api, strategy={"parameters": parameters})
    partial = sum_of(rule, 0, 2)
    most = largest_sum(rule, list(partial.entries.values()))
    assert most == pytest.approx(20 * 2**rule.scale_bits, rel=1e-5) if parameters else most * CLIENTS // 2 < 2**63
    for value, answer in [(most + 1, None), (-most - 1, None), (-(2**63), None), (most, [0, 2])]:
        partial.accumulator.sums[-1] = value
        assert await send(api, body_of(partial)) == (answer or "value-out-of-range")


@pytest.mark.parametrize("changes", [{"strategy": {"name": "TrimmedMean"}}, {"clientsPerRound": 4}], ids=str)
async def test_robust_strategies_and_over_selection_take_single_updates_only(api, changes):
    assert await opened(api, **changes) is None
    rule = SumRule(scale_bits=30, weighting="Examples", participants=CLIENTS)
    assert await send(api, body_of(sum_of(rule, 0, 1))) == "bad-request"


@pytest.mark.parametrize(
    ("holder", "allowed"),
    [
        ("client/10-19", {"sums/10-19", "updates/10", "updates/19", "failures/15"}),
        ("client/10", {"updates/10"}),
        ("evaluator/10-19", set()),
    ],
)
def test_the_credential_of_a_host_opens_its_range_only(holder, allowed):
    paths = ["sums/10-19", "sums/10-20", "sums/0-19", "sums/20-29", "failures/15", "failures/20", "evaluation"]
    paths += [f"updates/{client}" for client in (9, 10, 19, 20, 100, "10-19", "")]
    assert {path for path in paths if may(holder, "PUT", f"/v1/rounds/7/{path}")} == allowed
