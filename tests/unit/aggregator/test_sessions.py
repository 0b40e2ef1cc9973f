"""Session requests: one at a time, picked up by `fedjob server` or rejected with a reason."""

import asyncio

import pytest

from fedjob_aggregator._members.groups import open_group
from fedjob_aggregator._members.registry import Registrations
from fedjob_aggregator._sessions import TrainingDesk
from fedjob_protocol._codes.errors import ErrorCode, Refusal
from fedjob_protocol._messages.registration import RegisterRequest, SessionReport, SessionState, TrainingRequest
from tests.support.builders import at

IDLE = SessionReport(state=SessionState.IDLE, session=4)
BUSY = SessionReport(state=SessionState.CLIENTS_TRAINING, session=5, message="round 7 of 9")


@pytest.fixture
async def desk(tmp_path):
    registrations = Registrations(tmp_path, (open_group(),), key=None, wall_clock=lambda: at(0))
    await registrations.register(RegisterRequest(boot_id="a"), peer="me")
    return TrainingDesk(registrations)


async def refused(desk):
    with pytest.raises(Refusal) as caught:
        await desk.ask(TrainingRequest())
    return caught.value


async def test_a_request_is_acknowledged_once_the_server_accepts_it(desk):
    await desk.exchange(IDLE, 0)
    waiting = asyncio.create_task(desk.exchange(IDLE, 20))
    asking = asyncio.create_task(desk.ask(TrainingRequest(rounds=2)))
    instruction = await waiting
    assert (instruction.session, instruction.request.rounds, instruction.clients) == (5, 2, 1)
    assert not asking.done()
    assert desk.state is SessionState.CLIENTS_TRAINING
    assert (await refused(desk)).code is ErrorCode.TRAINING_IN_PROGRESS
    assert (await desk.exchange(BUSY, 0)).session is None
    assert (await asking).session == 5


async def test_no_request_is_accepted_without_a_server(desk, monkeypatch):
    monkeypatch.setattr("fedjob_aggregator._sessions.FIRST_SECONDS", 0.01)
    monkeypatch.setattr("fedjob_aggregator._sessions.TAKE_SECONDS", 0.01)
    assert "this server cannot train" in (await refused(desk)).detail
    await desk.exchange(IDLE, 0)
    assert "did not accept the session" in (await refused(desk)).detail
    assert desk.state is SessionState.IDLE
