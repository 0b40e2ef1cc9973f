"""A script whose ranks torchrun starts on several nodes: by the client on this machine, or as in pods."""

import ctypes
import json
import os
import secrets
import socket
import struct
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from urllib.request import urlopen

import psutil
import pytest

from fedjob_client._nodes import links
from fedjob_client._remote import tls
from fedjob_client._remote.identity import new_identity
from fedjob_client.errors import ClientError, NodeLostError, TrainerError
from fedjob_protocol._runtime.process import LISTENING_VARIABLE
from tests.adapters.test_scripts import DDP, SCRIPT, succeed
from tests.support.runs import RUN_SECONDS, assert_gone, environment, live_run
from tests.support.script_clients import edited, script_clients, script_job
from tests.support.waiting import wait_until

pytestmark = [pytest.mark.slow, pytest.mark.timeout(600)]  # each torchrun and each rank imports PyTorch

SO_ATTACH_FILTER = 26
RETURN_NOTHING = struct.pack("HBBI", 0x06, 0, 0, 0)
"""A filter of one instruction, which drops each packet."""


@pytest.fixture
def start(tmp_path):
    with script_clients(tmp_path) as start:
        yield start


class Script:
    """A script with DDP, whose ranks run the lines that a test gives them in each round."""

    def __init__(self, folder, before=DDP):
        self._file = folder / "within.py"
        self.mark = folder / "mark"
        self.does("pass")
        names = f"import pathlib; rank = int(os.environ['RANK']); mark = pathlib.Path({str(self.mark)!r})"
        self.text = edited(SCRIPT, before=f"{names}; {before}", within=f"exec(open({str(self._file)!r}).read())")

    def does(self, lines):
        self.mark.unlink(missing_ok=True)
        self._file.write_text(lines, encoding="utf-8")

    def disturbed(self, client, disturb):
        """Return the error of a round in which rank 0 waits for rank 1 in a collective, while something happens."""
        self.does("if rank == 1:\n    mark.touch(); time.sleep(600)\ntrain()")
        with ThreadPoolExecutor(1) as pool:
            training = pool.submit(client.train, 2)
            wait_until(lambda: self.mark.exists() or training.done(), "the round")
            disturb()
            error = training.exception()
        self.does("pass")
        return error


def family(client):
    """Return the torchruns on this process's nodes, with all that they have started."""
    torchruns = {rank.parent().parent() for rank in client.processes()}
    return [*torchruns, *(process for torchrun in torchruns for process in torchrun.children(recursive=True))]


def second_round(client):
    client.train(1)
    return client.bits(2)


def on_one_node(folder, text, ranks):
    (folder / "one").mkdir()
    with script_clients(folder / "one") as start:
        return second_round(start(text, torchrunProcesses=ranks))


def test_two_nodes_of_two_ranks_give_the_bits_of_one_node_on_loopback(start, tmp_path, monkeypatch):
    monkeypatch.setenv("FEDJOB_TOKEN", "secret")
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "4,5,6,7")
    text = edited(SCRIPT, before=DDP)
    client = start(text, torchrunProcesses=2, nodes=2, device="Auto")
    assert second_round(client) == on_one_node(tmp_path, text, 4)

    processes = family(client)
    addresses = [item.laddr.ip for process in processes for item in process.net_connections()]
    assert {address.removeprefix("::ffff:") for address in addresses} == {"127.0.0.1"}
    variables = [rank.environ() for rank in client.processes()]
    places = [(own["RANK"], own["GROUP_RANK"], own["LOCAL_RANK"], own["CUDA_VISIBLE_DEVICES"]) for own in variables]
    assert places == [("0", "0", "0", "4,5"), ("1", "0", "1", "4,5"), ("2", "1", "0", "6,7"), ("3", "1", "1", "6,7")]
    assert not [value for own in variables for value in own.values() if value == "secret" or "PRIVATE KEY" in value]
    _, stacks = client.trainer.processes.stacks()
    assert "rank 3 on node 1: " in stacks
    assert stacks.count("script.rounds(") == 4
    client.trainer.processes.close()
    assert_gone(processes)


def test_a_killed_rank_or_torchrun_is_no_fault_and_changes_no_bit(start, tmp_path):
    script = Script(tmp_path)
    client = start(script.text, torchrunProcesses=1, nodes=2)
    expected = second_round(client)
    for generations, message in [(0, "was killed by signal 9"), (2, "is lost")]:
        processes = family(client)
        rank = client.processes()[1]
        error = script.disturbed(client, [rank, *rank.parents()][generations].kill)
        assert isinstance(error, ClientError)
        assert not isinstance(error, TrainerError)
        assert str(error).startswith(f"rank 1 on node 1: the script's process {message}")
        assert_gone(processes)
        assert client.bits(2) == expected


@pytest.mark.parametrize(
    ("fault", "message"),
    [
        # Rank 0 fails first, and tells so a second before rank 1 does.
        ("leave(); time.sleep(1); 1 / 0", "ZeroDivisionError"),
        ("import ctypes; ctypes.string_at(0)", "the script's process crashed: Segmentation fault"),
    ],
)
def test_the_rank_that_breaks_a_collective_is_named_with_its_stack(start, tmp_path, fault, message):
    script = Script(tmp_path)
    leave = """
def leave():
    import psutil, socket
    for item in psutil.Process().net_connections("tcp"):
        if item.raddr:
            socket.socket(fileno=os.dup(item.fd)).shutdown(socket.SHUT_RDWR)
"""
    script.does(f"{leave}\nif rank == 1:\n    {fault}\ntrain()")
    client = start(script.text, torchrunProcesses=1, nodes=2)
    with pytest.raises(TrainerError, match=f"^rank 1 on node 1: {message}") as caught:
        client.train(1)
    assert "exec(open(" in str(caught.value.__cause__)


def test_ranks_wait_for_a_round_beyond_the_timeout_of_their_group(start, monkeypatch):
    before = """import datetime
torch.distributed.init_process_group("gloo")
torch.distributed.barrier()
group = torch.distributed.new_group(timeout=datetime.timedelta(seconds=5))
model = nn.parallel.DistributedDataParallel(model, process_group=group)"""
    monkeypatch.setattr(tls, "STALL_SECONDS", 5)
    monkeypatch.setattr(links, "SILENCE_SECONDS", 5)
    client = start(edited(SCRIPT, before=before), torchrunProcesses=1, nodes=2)
    expected = second_round(client)
    ranks = client.processes()
    time.sleep(7)
    assert (client.bits(2), client.processes()) == (expected, ranks)


def test_a_run_outlasts_a_killed_client_and_gives_the_model_of_one_node(tmp_path):
    script = Script(tmp_path)
    script.does("if epoch == 1 and rank == 1 and not mark.exists():\n    mark.touch(); time.sleep(600)")
    with live_run(script_job(tmp_path, script.text, {"nodes": 2}), tmp_path / "nodes") as live:
        live.wait_until(script.mark.exists, "round 2", RUN_SECONDS)
        below = psutil.Process().children(recursive=True)
        torchrun = next(process for process in below if "--node-rank=1" in process.cmdline())
        client = torchrun.parent()
        processes = client.children(recursive=True)
        client.kill()
        assert_gone(processes)
        assert live.finish() == 0, live.output
    succeed("run", script_job(tmp_path, script.text, {"torchrunProcesses": 2}), "--dir", "one", cwd=tmp_path)
    for name in ("nodes", "one"):
        succeed("model", "pull", name, "--file", f"{name}.npz", "--format", "npz", cwd=tmp_path)
    assert (tmp_path / "nodes.npz").read_bytes() == (tmp_path / "one.npz").read_bytes()


class Pods:
    """Makes this process the first node, and starts the program of a further pod, with its own copy of the code."""

    def __init__(self, folder, patch, stack):
        self._stack = stack
        self.home = folder / "further"
        self.home.mkdir()
        self._variables = {
            "FEDJOB_FIRST_NODE": f"127.{secrets.randbelow(250) + 1}.{secrets.randbelow(250)}.9",
            "FEDJOB_NODE_KEY": new_identity("node").pem,
        }
        for name, value in (self._variables | {"FEDJOB_NODE_RANK": "0"}).items():
            patch.setenv(name, value)
        patch.chdir(folder)

    def further(self, text, **variables):
        (self.home / "train.py").write_text(text, encoding="utf-8")
        own = {"model": {"name": "own"}, "data": {"name": "own"}, "trainer": "train.py"}
        config = json.dumps({"jobUid": "job", "jobName": "job", "name": "clients-0", **own})
        with socket.create_server(("127.0.0.1", 0)) as probes:
            variables |= {"FEDJOB_NODE_RANK": "1", "FEDJOB_CONFIG": config, LISTENING_VARIABLE: str(probes.fileno())}
            process = subprocess.Popen(
                [sys.executable, "-P", "-m", "fedjob_client", "--host", "0.0.0.0"],  # as in the image
                cwd=self.home,
                env=environment(**self._variables, **variables),
                pass_fds=[probes.fileno()],
            )
            self._stack.enter_context(process)
            self._stack.callback(process.kill)
            for path in ("ready", "health"):
                with urlopen(f"http://127.0.0.1:{probes.getsockname()[1]}/{path}", timeout=60) as response:
                    assert response.status == 200
        return process


@pytest.fixture
def pods(tmp_path, monkeypatch):
    if sys.platform != "linux":
        pytest.skip("only Linux has many addresses on loopback")
    with ExitStack() as stack:
        yield Pods(tmp_path, monkeypatch, stack)


def drop_packets_from(node):
    """Let this process hear nothing more from some processes, as if their machine had lost its power."""
    theirs = {item.laddr for process in node for item in process.net_connections("tcp")}
    program = ctypes.create_string_buffer(RETURN_NOTHING)
    for item in psutil.Process().net_connections("tcp"):
        if item.raddr in theirs:
            with socket.socket(fileno=os.dup(item.fd)) as ours:
                ours.setsockopt(socket.SOL_SOCKET, SO_ATTACH_FILTER, struct.pack("HP", 1, ctypes.addressof(program)))


def test_a_pod_that_is_killed_or_vanishes_changes_no_bit(pods, start, tmp_path, monkeypatch):
    monkeypatch.setattr(tls, "KEEP_ALIVE", {"TCP_KEEPIDLE": 1, "TCP_KEEPINTVL": 1})
    monkeypatch.setattr(links, "SILENCE_SECONDS", 4)
    script = Script(tmp_path)
    expected = on_one_node(tmp_path, script.text, 2)
    pod = psutil.Process(pods.further(script.text).pid)
    client = start(script.text, torchrunProcesses=1, nodes=2)
    assert second_round(client) == expected
    processes = pod.children(recursive=True)
    assert any(str(pods.home / "train.py") in process.cmdline() for process in processes)

    error = script.disturbed(client, pod.kill)
    assert (type(error), str(error)[:16]) == (NodeLostError, "rank 1 on node 1")
    assert_gone(processes)
    program = pods.further(script.text, FEDJOB_STOPPED_EXIT_CODE="143")
    assert client.bits(2) == expected

    pod = psutil.Process(program.pid)
    processes = pod.children(recursive=True)
    error = script.disturbed(client, lambda: drop_packets_from([pod, *processes]))
    assert (type(error), str(error)[:16]) == (NodeLostError, "rank 1 on node 1")
    assert client.bits(2) == expected  # with the same pod
    assert_gone(processes)

    processes = pod.children(recursive=True)
    program.terminate()
    assert program.wait() == 143
    assert_gone(processes)


def test_the_first_failure_is_found_though_the_clocks_differ(pods, start, tmp_path, monkeypatch):
    (pods.home / "sitecustomize.py").write_text(
        "import time; now = time.monotonic; time.monotonic = lambda: now() + 1e6"
    )
    script = Script(tmp_path)
    script.does("time.sleep(0 if rank else 2); mark.with_name(str(rank)).touch(); 1 / 0")
    pods.further(script.text, PYTHONPATH=str(pods.home))
    client = start(script.text, torchrunProcesses=1, nodes=2)
    answers = client.trainer.processes.answers

    def after_both(watch):
        wait_until(Path(tmp_path, "0").exists, "the failure of rank 0")
        time.sleep(1)
        return answers(watch)

    monkeypatch.setattr(client.trainer.processes, "answers", after_both)
    with pytest.raises(TrainerError, match=r"^rank 1 on node 1: ZeroDivisionError"):
        client.train(1)
