"""Clients without an open port create, train and evaluate a model through a proxy."""

import asyncio
import shutil
import subprocess
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.integration.steering import holding
from tests.support.certificates import make_certificate
from tests.support.outside import hand_started
from tests.support.repository import ROOT
from tests.support.runs import live_run, manifest, write_manifest
from tests.support.slow_proxy import slow_proxy
from tests.support.tcp_ports import free_port
from tests.support.waiting import WAIT_SECONDS

NOWHERE = "http://192.0.2.1:9"
"""An address that is reserved for documentation."""


@contextmanager
def proxy(target: str, **options: float) -> Iterator[str]:
    """A proxy in a thread of its own."""
    ready, loop, url = threading.Event(), asyncio.new_event_loop(), []
    stop = asyncio.Event()

    async def serve() -> None:
        async with slow_proxy(target, **options) as found:
            url.append(found)
            ready.set()
            await stop.wait()

    thread = threading.Thread(target=loop.run_until_complete, args=[serve()])
    thread.start()
    ready.wait()
    try:
        yield url[0]
    finally:
        loop.call_soon_threadsafe(stop.set)
        thread.join()
        loop.close()


def a_job(folder: Path, **spec: object) -> Path:
    group = {"name": "outside", "external": {"minClients": 2}}
    plain = {"model": {"name": "softmax"}, "data": {"name": "digits", "partition": {"scheme": "IID"}}}
    training = {"training": {"epochs": 2, "batchSize": 16}, "evaluation": {"modes": ["Clients"]}}
    return write_manifest(folder, manifest("members", **{**plain, **training, "clientGroups": [group], **spec}))


def test_members_work_through_a_proxy_with_a_2_s_timeout(tmp_path: Path):
    server = f"127.0.0.1:{free_port()}"
    with (
        live_run(a_job(tmp_path, rounds=3), tmp_path / "run", "--listen", server) as run,
        proxy(f"http://{server}", limit_seconds=2.0) as url,
        hand_started(tmp_path, url, 2, CLIENT_URL=NOWHERE),
    ):
        assert run.finish() == 0, run.output
    records = run.folder.rounds()
    assert [len(record.contributors) for record in records] == [1, 2, 2, 2]
    assert records[-1].metrics["accuracy"] > 0.8


@pytest.mark.slow
def test_members_continue_when_the_aggregator_is_killed_in_the_middle_of_a_round(tmp_path: Path):
    server = f"127.0.0.1:{free_port()}"
    with (
        live_run(a_job(tmp_path, rounds=12), tmp_path / "run", "--listen", server) as run,
        proxy(f"http://{server}") as url,
        hand_started(tmp_path, url, 2, **holding(tmp_path, 6, 11)),
    ):
        for committed in (3, 8):
            run.wait_until(lambda committed=committed: run.folder.committed() >= committed, f"round {committed}")
            run.programs()["aggregator"].kill()
            (tmp_path / f"hold-{committed + 3}").unlink()
        assert run.finish() == 0, run.output
    records = run.folder.rounds()
    assert [record.round for record in records] == list(range(13))
    assert all(len(record.contributors) == 2 for record in records[1:])


@pytest.mark.slow
def test_a_standby_forwards_members_to_the_leader(tmp_path: Path):
    """They know the address of the first aggregator, and another one leads, if need be because the first is killed."""
    server = f"127.0.0.1:{free_port()}"
    large = {"name": "mlp", "parameters": {"hiddenSizes": [4096]}}  # updates of more than a megabyte are streamed
    file = a_job(tmp_path, rounds=8, aggregator={"replicas": 3}, model=large, training={"epochs": 1, "batchSize": 500})
    with (
        live_run(file, tmp_path / "run", "--listen", server) as run,
        hand_started(tmp_path, f"http://{server}", 2, **holding(tmp_path, 6)) as clients,
    ):
        run.wait_until(lambda: run.folder.committed() >= 3, "round 3")
        if (leader := run.folder.status().aggregator.leader).startswith("members-aggregator-0-"):
            run.programs()["aggregator"].kill()
            run.wait_until(lambda: run.folder.status().aggregator.leader not in (None, leader), "another leader")
        (tmp_path / "hold-6").unlink()
        assert run.finish() == 0, run.output
        assert all(client.process.poll() is None for client in clients)
    logs = [path.read_text(encoding="utf-8") for path in (tmp_path / "run").rglob("aggregator*.log")]
    assert len(logs) >= 3
    assert not any("response already completed" in log for log in logs), "this closes the member's connection"
    records = run.folder.rounds()
    assert [record.round for record in records] == list(range(9))
    assert all([item.client for item in record.contributors] == [0, 1] for record in records[1:])


@pytest.mark.slow
def test_named_members_have_fixed_slots_and_lose_them_with_their_tokens(tmp_path):
    tokens = tmp_path / "tokens"
    tokens.mkdir()
    for name in ("north-hospital", "lab-7"):
        (tokens / name).write_text(f"token of {name}\n", encoding="utf-8")
    groups = [{"name": "sites", "external": {"members": ["north-hospital", "lab-7"]}}]
    spec = {"model": {"name": "softmax"}, "data": {"name": "digits"}, "clientGroups": groups, "rounds": 100_000}
    file = write_manifest(tmp_path, manifest("named", minClients=1, roundPolicy={"minReports": 1}, **spec))
    server = f"127.0.0.1:{free_port()}"

    def started(name: str):
        return hand_started(tmp_path, f"http://{server}", 1, FEDJOB_REGISTRATION_TOKEN=f"token of {name}")

    settings = {"FEDJOB_MEMBER_TOKENS": str(tokens)}
    with (
        live_run(file, tmp_path / "run", "--listen", server, settings=settings) as run,
        started("lab-7") as (lab,),
        started("a stranger") as (stranger,),
        started("north-hospital") as (hospital,),
    ):
        lab.wait_for_log("as client 1;")
        hospital.wait_for_log("as client 0;")
        stranger.wait_for_log("the registration token is missing or wrong")
        stranger.wait_for_log("or this job does not list your site")
        run.wait_until(lambda: run.folder.committed() >= 2, "round 2")
        names = {each.name for record in run.folder.rounds()[1:] for each in record.contributors}
        assert names == {"north-hospital", "lab-7"}
        with started("lab-7") as (second,):
            second.wait_for_log("as client 1;")
            lab.wait_for_log("another program with the same")
            assert lab.process.wait(WAIT_SECONDS) != 0, "one member, one program"
            run.wait_until(lambda: "used the token of lab-7" in run.folder.status().message, "a warning")
            (tokens / "lab-7").unlink()
            second.wait_for_log("requires a new registration")
            second.wait_for_log("the registration token is missing or wrong")


@pytest.mark.slow
@pytest.mark.skipif(shutil.which("nginx") is None, reason="no nginx on this machine")
def test_nginx_adds_tls_as_in_the_example(tmp_path):
    certificate, inner, outer = make_certificate(tmp_path), free_port(), free_port()
    example = (ROOT / "examples/33-site/nginx.conf").read_text(encoding="utf-8")
    files, here = {"/etc/nginx/tls/server.pem": str(certificate)}, "127.0.0.1"
    for old, new in {"443": f"{here}:{outer}", f"{here}:9000": f"{here}:{inner}", **files}.items():
        assert old in example
        example = example.replace(old, new)
    kinds = ("client_body", "proxy", "fastcgi", "uwsgi", "scgi")
    folders = "".join(f"{kind}_temp_path {tmp_path}/{kind};\n" for kind in kinds)
    head = f"pid {tmp_path}/pid;\nerror_log {tmp_path}/log;\nevents {{}}\n"
    text = f"{head}http {{\naccess_log off;\n{folders}{example}}}\n"
    (tmp_path / "nginx.conf").write_text(text, encoding="utf-8")
    wide = {"name": "mlp", "parameters": {"hiddenSizes": [4000]}}  # updates of a megabyte
    groups = [{"name": "sites", "external": {"minClients": 1}}]
    job = manifest("proxied", rounds=2, model=wide, data={"name": "digits"}, clientGroups=groups)
    command = ["nginx", "-c", str(tmp_path / "nginx.conf"), "-g", "daemon off; master_process off;"]
    options = ("--server-ca", str(certificate))
    with (
        subprocess.Popen(command, stderr=subprocess.DEVNULL) as proxy,
        live_run(write_manifest(tmp_path, job), tmp_path / "run", "--listen", f"127.0.0.1:{inner}") as run,
        hand_started(tmp_path, f"https://127.0.0.1:{outer}", 1, *options),
    ):
        assert run.finish() == 0, run.output
        proxy.kill()
