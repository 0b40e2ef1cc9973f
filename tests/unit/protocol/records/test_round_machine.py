"""The table of round states."""

import pytest

from fedjob_protocol._codes.errors import LocalProtocolError
from fedjob_protocol._records.round_states import DURABLE, TRANSITIONS, RoundEvent, RoundState, advance


@pytest.mark.parametrize(
    "history",
    [
        [
            (RoundEvent.REPORT, RoundState.OPEN),
            (RoundEvent.CLOSE, RoundState.COMMITTING),
            (RoundEvent.COMMIT_FAILED, RoundState.COMMITTING),
            (RoundEvent.COMMITTED, RoundState.COMMITTED),
            (RoundEvent.EVALUATED, RoundState.EVALUATED),
            (RoundEvent.EVALUATED, RoundState.EVALUATED),
        ],
        [(RoundEvent.GIVE_UP, RoundState.ABANDONED), (RoundEvent.REOPEN, RoundState.OPEN)],
        [(RoundEvent.CLOSE, RoundState.COMMITTING), (RoundEvent.CANNOT_COMMIT, RoundState.ABANDONED)],
    ],
    ids=["committed", "too few reports, then another attempt", "no model can be made"],
)
def test_an_open_round_goes_through_these_states(history):
    state = RoundState.OPEN
    for event, expected in history:
        state = advance(state, event)
        assert state is expected


@pytest.mark.parametrize("state", list(RoundState))
@pytest.mark.parametrize("event", list(RoundEvent))
def test_a_transition_missing_from_the_table_is_a_bug(state, event):
    if (state, event) in TRANSITIONS:
        assert advance(state, event) is TRANSITIONS[state, event]
    else:
        with pytest.raises(LocalProtocolError, match=f"{event} is impossible in state {state}"):
            advance(state, event)


def test_only_a_commit_makes_a_round_durable_and_it_is_irreversible():
    changes = {step: after for step, after in TRANSITIONS.items() if (step[0] in DURABLE) != (after in DURABLE)}
    assert changes == {(RoundState.COMMITTING, RoundEvent.COMMITTED): RoundState.COMMITTED}


def test_every_state_and_event_is_in_the_table():
    assert {state for state, _ in TRANSITIONS} | set(TRANSITIONS.values()) == set(RoundState)
    assert {event for _, event in TRANSITIONS} == set(RoundEvent)


def test_a_round_that_is_being_committed_cannot_be_abandoned():
    """At that point it is unknown whether the round is durable."""
    for event in (RoundEvent.GIVE_UP, RoundEvent.REOPEN):
        assert (RoundState.COMMITTING, event) not in TRANSITIONS
