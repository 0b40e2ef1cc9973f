"""Progress output for a waiting job."""

import pytest

from fedjob._results.progress import client_list, notices
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_operator._api.status_rounds import CurrentRound
from fedjob_operator._api.types import Phase
from fedjob_operator._core.state.inventory import ORDINARY
from fedjob_protocol._codes.reasons import Reason
from tests.support.builders import a_job

WAITING = "0 of 2 are ready; client 0: starting; client 1: was just registered"


def a_status(message, *, reason=Reason.WAITING_FOR_CLIENTS):
    return FederatedJobStatus(phase=Phase.STARTING, reason=reason, message=message)


def printed(status, before):
    return notices(a_job().build().model_copy(update={"status": status}), before)


def test_a_reason_is_reported_once():
    assert printed(a_status(WAITING), a_status("", reason=Reason.STARTING)) == [f"Starting: {WAITING}"]
    assert printed(a_status(WAITING), a_status(WAITING)) == []


@pytest.mark.parametrize("ordinary", sorted(ORDINARY))
def test_a_transient_problem_is_not_reported_again(ordinary):
    assert printed(a_status(f"1 of 2 are ready; client 1: {ordinary}"), a_status(WAITING)) == []


def test_a_persistent_problem_is_reported_even_if_the_reason_is_unchanged():
    unreachable = "1 of 2 are ready; client 1: at http://127.0.0.1:9: no response"
    assert printed(a_status(unreachable), a_status(WAITING)) == [f"Starting: {unreachable}"]
    more = unreachable.replace("1 of 2", "0 of 2").replace("client 1", "client 0: starting; client 1")
    assert printed(a_status(more), a_status(unreachable)) == []


@pytest.mark.parametrize(("boot", "line"), [("a", "retrying round 3: attempt 2"), ("b", "continuing with round 3")])
def test_a_resumed_round_does_not_read_like_a_failure(boot, line):
    before = FederatedJobStatus(current_round=CurrentRound(number=3, boot_id="a"))
    after = FederatedJobStatus(current_round=CurrentRound(number=3, attempt=2, boot_id=boot))
    assert printed(after, before) == [line]


def test_clients_are_listed_by_name_if_they_have_one():
    groups = [{"name": "north", "replicas": 1}, {"name": "others", "replicas": 2}]
    job = a_job().having(clientGroups=groups).committed(1).build()
    assert client_list(job, [0, 1, 2]) == "north, client 1, 2"
