"""A status from another writer: the decision handles any content and reports the error.

FEDJOB_STATUS_EXAMPLES sets the number of examples.
"""

import os
from random import Random

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from pydantic import ValidationError

from fedjob_operator._api.status import Condition, FederatedJobStatus
from fedjob_operator._api.status_models import CommittedModel
from fedjob_operator._api.status_pods import Clients, LayoutEntry, ReplacedClient
from fedjob_operator._api.status_rounds import CurrentRound
from fedjob_operator._api.types import MAX_CLIENTS, MAX_ROUNDS, ConditionStatus, ConditionType, IntentState, Phase
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol.wire import MAX_SAFE_INTEGER
from tests.support.builders import BOOT, CLUSTER, EPOCH, a_job, chain_digest, seen, settled
from tests.support.contexts import RandomContext
from tests.unit.operator.core.test_decide_properties import check_converges

EXAMPLES = int(os.environ.get("FEDJOB_STATUS_EXAMPLES") or 3 * settings().max_examples)
NUMBERS = (-1, 0, 1, 2, 5, MAX_CLIENTS - 1, MAX_CLIENTS, MAX_ROUNDS, MAX_SAFE_INTEGER, -1e308, 1e308)
TIMES = ("1970-01-01T00:00:00Z", "2026-01-01T00:00:50Z", "9999-12-31T23:59:59.999999Z")
WORDS = ("", BOOT, "clients", "others", "sha256:0", "x" * 1024, chain_digest(1), *IntentState, *Phase, *Reason)
KINDS = (NUMBERS, TIMES, WORDS, (*ConditionType, *ConditionStatus), (None,))


def pick_field(document, rng):
    """Pick a value in a document and return its container and key."""
    key = rng.choice(list(document) if isinstance(document, dict) else range(len(document)))
    value = document[key]
    is_deeper = isinstance(value, dict | list) and value and rng.random() < 0.8
    return pick_field(value, rng) if is_deeper else (document, key)


def mutated(status, rng):
    """Return the status with some values changed in ways that the API server would accept."""
    document = status.model_dump(mode="json", by_alias=True)
    for _ in range(rng.randint(1, 200)):
        container, key = pick_field(document, rng)
        before = container[key]
        container[key] = (
            before * 2 if isinstance(before, list) and rng.random() < 0.5 else rng.choice(rng.choice(KINDS))
        )
        try:
            status = FederatedJobStatus.model_validate(document)
        except ValidationError:
            container[key] = before
    return status


@pytest.mark.costly
@given(seed=st.integers(0, 2**64 - 1))
@settings(max_examples=EXAMPLES, deadline=None)
def test_every_status_yields_a_writable_decision(seed):
    context = RandomContext(seed)
    job = context.job.model_copy(update={"status": mutated(context.job.status, Random(seed))})
    check_converges(job, context.seen, context.now, context.platform)


def test_a_job_that_has_not_failed_gets_no_hint_to_continue():
    condition = Condition(type=ConditionType.FAILED, status=ConditionStatus.FALSE, reason=Reason.ACCEPTED, message="",
                          last_transition_time=EPOCH)  # fmt: skip
    model = CommittedModel(round=0, digest="sha256:" + "04" * 32)
    job, _ = settled(a_job().with_status(conditions=(condition,), model=model), seen(), platform=CLUSTER)
    assert job.status.condition(ConditionType.FAILED).message == ""


THERE = seen().checked().aggregator(committed=0).ready(0, 1, 2).evaluator()


def answer_to(job, **status):
    return settled(job.with_status(**status), THERE)[0].status


@pytest.mark.parametrize(
    ("job", "status", "words"),
    [
        pytest.param(
            a_job().rounds(9).committed(0),
            {"current_round": CurrentRound(number=5, selected=(0, 1, 2))},
            "round 5 is in progress, but the last committed round is 0",
            id="a round far ahead",
        ),
        pytest.param(
            a_job().committed(0),
            {"current_round": CurrentRound(number=1, selected=(0, 1, 9))},
            "status.currentRound.selected: client 9 does not exist; there are 3",
            id="a client that does not exist",
        ),
        pytest.param(
            a_job().committed(0),
            {"current_round": CurrentRound(number=1, selected=(0, 0, 1))},
            "has duplicate clients",
            id="a client twice",
        ),
        pytest.param(
            a_job().committed(0),
            {"layout": (LayoutEntry(group="clients", first=1, count=3),)},
            "status.layout: group clients begins with client 1, not with 0",
            id="a layout with a gap",
        ),
        pytest.param(
            a_job().committed(0),
            {"term": MAX_SAFE_INTEGER},
            "terms or attempts",
            id="the last term",
        ),
    ],
)
def test_an_invalid_status_ends_the_job_and_is_reported(job, status, words):
    found = answer_to(job, **status)
    assert (found.phase, found.reason) == (Phase.FAILED, Reason.INVALID_SPEC)
    assert words in found.message


def test_a_layout_with_groups_missing_from_the_spec_blocks_the_job():
    """Treated as if the group had been removed from the spec, which can be fixed."""
    found = answer_to(a_job().committed(0), layout=(LayoutEntry(group="others", first=0, count=3),))
    assert found.reason == Reason.INVALID_SPEC
    assert found.phase is not Phase.FAILED
    assert 'group "others" of the accepted job is missing' in found.message


def test_a_layout_without_room_for_an_external_group_blocks_the_job():
    job = a_job().having(clientGroups=[{"name": "sites", "external": {"minClients": 3}}]).committed(0)
    found = answer_to(job, layout=(LayoutEntry(group="sites", first=0, count=0),))
    assert found.reason == Reason.INVALID_SPEC
    assert "status.layout has no client in this group" in found.message


def test_unknown_conditions_are_kept_after_the_known_ones():
    strange = Condition(type="Ready", status=ConditionStatus.TRUE, reason="", last_transition_time=EPOCH)
    assert [item.type for item in answer_to(a_job().committed(0), conditions=(strange,)).conditions][-1] == "Ready"


def test_a_term_that_was_taken_away_is_claimed_again():
    assert answer_to(a_job().committed(0), term=0).term == 1


def test_an_impossible_pod_count_is_a_status_error():
    entry = ReplacedClient(index=0, generation=1, first_ordinal=10**9)
    job, _ = settled(a_job().accepted().with_status(clients=Clients(replaced=(entry,))), seen())
    assert (job.status.phase, job.status.reason) == (Phase.FAILED, Reason.INVALID_SPEC)
    assert "more than 900000 pods" in job.status.message
