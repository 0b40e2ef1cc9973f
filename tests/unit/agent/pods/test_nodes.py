"""The member's part in a step of two pods. The test has written their replies beforehand."""

import socket
from contextlib import ExitStack, closing
from unittest.mock import Mock

import pytest

from fedjob_agent._pods import nodes
from fedjob_agent._pods.conversation import Call
from fedjob_agent._pods.launcher import PodLink
from fedjob_client._pods.messages import Failure, Finished, Load, Outcome, StateFile
from fedjob_client._pods.state import StoredState
from fedjob_client._policy.policy import SitePolicy
from fedjob_client._training.training import TrainingProgress
from fedjob_protocol._runtime.link import FrameError, Link, LinkError
from fedjob_protocol._steps.api import StepTask
from tests.unit.client.builders import a_config
from tests.unit.client.differential.test_refusals import DESTINATION

TASK = StepTask(job_uid="job", round=0, clients=(0,), destination=DESTINATION)


class Client:
    """Two pods that have loaded their job. The second has a file of an earlier round."""

    def __init__(self, folder, stack):
        self.folder = folder
        (folder / "tensors/node-1").mkdir(parents=True)
        (folder / "tensors/node-1/old.pt.pod").write_text("old")
        pairs = [[stack.enter_context(closing(Link(end))) for end in socket.socketpair()] for _ in range(2)]
        self.first, self.second = (theirs for _, theirs in pairs)
        self.nodes = nodes.Nodes([PodLink(ours, "127.0.0.1") for ours, _ in pairs], StoredState(folder), lambda: None)
        for pod in (self.first, self.second):
            pod.send(Outcome())
        self.nodes.load(Load(config=a_config(), parameters="", report=SitePolicy().report, threads=1), Mock())
        self.replies = []
        """Those of the second pod, which it may send only when it is asked."""

    def step(self):
        call = Call(task=TASK, model=None, progress=TrainingProgress())
        (follower,) = self.nodes._followers
        collect = follower.collect

        def answered(seconds):
            for reply in self.replies:
                self.second.send(*reply)
            return collect(seconds)

        follower.collect = answered
        return self.nodes.step(call, Mock())

    def files(self):
        return {str(file.relative_to(self.folder)) for file in self.folder.rglob("*.pod")}


@pytest.fixture
def client(tmp_path):
    with ExitStack() as stack:
        client = Client(tmp_path, stack)
        client.replies = [(StateFile(name="new.pt"), [b"new"]), (Outcome(removed=("old.pt",)),)]
        yield client


def finish(pod, **outcome):
    pod.send(Finished())
    pod.send(StateFile(name="trainer.state"), [b"names new.pt"])
    pod.send(Outcome(**outcome))


def test_an_answer_comes_with_the_state_of_every_pod(client):
    finish(client.first, examples=3)
    outcome, _ = client.step()
    assert (outcome.examples, client.files()) == (3, {"trainer.state.pod", "tensors/node-1/new.pt.pod"})


def test_no_state_is_stored_without_the_tensors_that_it_names(client, monkeypatch):
    monkeypatch.setattr(nodes, "SILENCE_SECONDS", 0.01)
    client.replies = []
    finish(client.first)
    with pytest.raises(LinkError, match="has not answered"):
        client.step()
    assert client.files() == {"tensors/node-1/old.pt.pod"}


def test_no_tensors_are_deleted_before_the_new_state_is_stored(client):
    client.first.send(Finished())
    client.first.send(b"broken")
    with pytest.raises(FrameError):
        client.step()
    assert client.files() == {"tensors/node-1/old.pt.pod", "tensors/node-1/new.pt.pod"}


def test_a_lost_pod_ends_the_wait_for_the_first(client):
    client.second.close()
    with pytest.raises(LinkError):
        client.step()


def test_pods_that_have_lost_each_other_count_as_lost(client):
    finish(client.first, failure=Failure(reason="Crashed", type_name="E", message="node 1 is lost", has_lost_node=True))
    with pytest.raises(LinkError, match="node 1 is lost"):
        client.step()


def test_no_answer_passes_without_the_files_of_the_further_pods(client):
    client.first.send(Outcome())
    with pytest.raises(FrameError, match="end of its step"):
        client.step()
