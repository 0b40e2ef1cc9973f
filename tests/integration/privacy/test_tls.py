"""Real programs with the credentials of a job's pods: who may answer whom."""

import json
import os
import shutil
import subprocess
import sys
from contextlib import contextmanager
from dataclasses import replace
from urllib.parse import urlsplit

import aiohttp
import numpy as np
import pytest

from fedjob_aggregator._federation.forwarding import Forwarder, Passage
from fedjob_aggregator._http.proxy import Forwarded
from fedjob_aggregator._replication.follower import Peer, PeerError
from fedjob_client._tasks.transfer.aggregator import Transfer, TransferError, open_session
from fedjob_client._training.encoding import encode_update
from fedjob_operator._adapters.http import HttpPrograms
from fedjob_operator._core.state.actions import FetchInfo, ReadState
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._ports import CallError
from fedjob_protocol._codes.errors import Refusal
from fedjob_protocol._messages.client_api import ClientInfo, Destination, ModelOrigin
from fedjob_protocol._numerics.tensors import decode
from fedjob_protocol._privacy.certificates import Authority
from fedjob_protocol._privacy.credentials import (
    TLS_AUTHORITY_VARIABLE,
    TLS_POD_VARIABLE,
    aggregator_key,
    credential,
    pod_environment,
)
from fedjob_protocol._privacy.tls import PodTls, verified
from fedjob_protocol.aggregator_api import TrainingReport
from tests.support.aggregators import JOB, aggregator, base_of, model
from tests.support.builders import pod
from tests.support.cluster.jobs import a_job
from tests.support.runs import environment, fedjob, live_run, write_manifest
from tests.support.served import served
from tests.support.waiting import WAIT_SECONDS, wait_until

KEY = "the job's key"
OURS, THEIRS = Authority(KEY).certificate(), Authority("another job's key").certificate()
OPERATOR = {"Fedjob-Token": credential(KEY, "aggregator/1")}
CLIENT = credential(aggregator_key(KEY), "client/0")
MASKED = {"privacy": {"secureAggregation": {}}, "strategy": {"weighting": "Uniform"}}
WRONG = pytest.mark.parametrize(
    ("name", "authority", "problem"),
    [
        ("aggregator-0", OURS, "Hostname mismatch"),
        ("client-1", OURS, "Hostname mismatch"),
        ("", OURS, "IP address mismatch"),
        ("aggregator-1", THEIRS, "unable to get local issuer"),
    ],
    ids=["index", "role", "no name", "job"],
)


def credentials(role, index):
    """Return the environment of a pod. The authority is derived anew, as by another operator."""
    own = {TLS_AUTHORITY_VARIABLE: OURS, TLS_POD_VARIABLE: Authority(KEY).issue(role, index)}
    return pod_environment(KEY, role, index) | own


def named(url, name):
    return f"https://{name}{'@' if name else ''}{urlsplit(url).netloc}"


def plain(url):
    return url.replace("https", "http")


def command(program):
    return [sys.executable, "-P", "-m", f"fedjob_{program}", "--port", "0"]


@contextmanager
def second_aggregator(folder, *arguments):
    with aggregator(folder, "--job-uid", JOB, *arguments, **credentials("aggregator", 1)) as program:
        yield program


@pytest.fixture(scope="module")
def url(tmp_path_factory):
    """The address of aggregator 1."""
    with second_aggregator(tmp_path_factory.mktemp("tls")) as program:
        yield program.url


async def read_state(url, job_key=KEY):
    async with aiohttp.ClientSession() as session:
        called = replace(pod(PodRole.AGGREGATOR, 1), url=url)
        return await HttpPrograms(session, job_key=job_key).perform(ReadState(pod=called))


async def forward(url, authority):
    """Return the status of a forwarded request."""
    sent = []

    async def send(message):
        sent.append(message)

    async with aiohttp.ClientSession() as session:
        await Forwarded("GET", f"{url}/health", {}, authority=authority).exchange(session, send)
    return sent[0]["status"]


def replicate(url, authority):
    peer = Peer(url, OPERATOR["Fedjob-Token"], authority)
    records = peer.records(0).rounds
    peer.close()
    with pytest.raises(PeerError, match="no longer follows"):
        peer.records(0)
    return records


async def send(url, authority):
    async with open_session(CLIENT, tls=PodTls(authority)) as session:
        return await Transfer(session, job_uid=JOB).send_json("GET", f"{url}/health", "", seconds=WAIT_SECONDS)


def test_certificates_are_reproducible_and_differ_between_jobs():
    assert Authority(KEY).certificate() == OURS != THEIRS
    assert Authority(KEY).issue("client", 3) == Authority(KEY).issue("client", 3)
    assert Authority(KEY).issue("client", 3).split()[0] != Authority("other").issue("client", 3).split()[0]


@pytest.mark.parametrize("version", ["tls1.2", "tls1.3"])
def test_boringssl_verifies_a_pod_with_its_default_algorithms(url, tmp_path, version):
    tool = shutil.which("bssl-tool") or shutil.which("bssl") or pytest.skip("no BoringSSL; Debian: android-boringssl")
    file = tmp_path / "ca.crt"
    call = [tool, "client", "-connect", urlsplit(url).netloc, "-max-version", version, "-root-certs", file]
    for authority, expected in ((OURS, b"Connected."), (THEIRS, b"CERTIFICATE_VERIFY_FAILED")):
        file.write_text(authority)
        assert (
            expected in subprocess.run(call, input=b"", capture_output=True, timeout=WAIT_SECONDS, check=False).stderr
        )


@pytest.mark.parametrize("name", ["aggregator-1", "aggregator"])
async def test_each_caller_reaches_the_pod_that_it_names(url, name):
    assert (await read_state(named(url, name))).committed is None
    assert await send(named(url, name), OURS)
    assert await forward(named(url, name), OURS) == 200
    assert not replicate(named(url, name), OURS)


@WRONG
async def test_each_caller_refuses_another_pod_and_another_job(url, name, authority, problem):
    with pytest.raises(CallError, match=problem):
        await read_state(named(url, name), KEY if authority == OURS else "another job's key")
    with pytest.raises(TransferError, match=problem):
        await send(named(url, name), authority)
    with pytest.raises(Refusal, match=problem):
        await forward(named(url, name), authority)
    with pytest.raises(PeerError, match=problem):
        replicate(named(url, name), authority)


@WRONG
async def test_a_hub_forwards_only_to_the_pod_that_was_announced(url, name, authority, problem, caplog):
    passages = {
        "right": Passage(named(url, "aggregator-1"), OURS, ""),
        "wrong": Passage(named(url, name), authority, ""),
    }
    forwarder = Forwarder(lambda job, _: passages[job])
    async with served(forwarder) as hub, aiohttp.ClientSession(headers={"Fedjob-Site": "pass"}) as session:
        codes = [(await (await session.get(f"{hub}/jobs/{job}/v1/models/0")).json())["code"] for job in passages]
        await forwarder.close()
    assert codes == ["bad-token", "unavailable"]
    assert problem in caplog.text


async def test_a_pod_does_not_answer_without_tls(url):
    with pytest.raises(CallError, match=r"ServerDisconnectedError|ClientOSError"):
        await read_state(plain(url))


async def test_pods_send_nothing_to_a_plain_server(tmp_path):
    with aggregator(tmp_path) as other:
        digest = other.initialise(model())["digest"]
        with pytest.raises(TransferError, match="is not encrypted") as refused:
            await send(other.url, OURS)
        assert not refused.value.retryable
        with pytest.raises(Refusal, match="is not encrypted"):
            await forward(other.url, OURS)
        with pytest.raises(PeerError, match="is not encrypted"):
            replicate(other.url, OURS)

        origin = ModelOrigin(model_url=f"{other.url}/v1/models/0", digest=digest, token="model/0:of-the-other-job")
        async with open_session(CLIENT, tls=PodTls(OURS)) as session:
            transfer = Transfer(session, job_uid=JOB)
            for unsafe in ({}, {"authority": THEIRS}):
                with pytest.raises(TransferError, match="is not encrypted"):
                    await transfer.fetch(origin.model_copy(update=unsafe), seconds=WAIT_SECONDS)


async def test_a_client_serves_as_itself_only():
    given = {"env": environment(**credentials("client", 3)), "stdout": subprocess.PIPE}
    with subprocess.Popen(command("client"), **given) as client:  # noqa: ASYNC220 - nothing else runs
        try:
            url = json.loads(client.stdout.readline())["url"]
            async with aiohttp.ClientSession() as session:

                async def ask(url):
                    called = replace(pod(PodRole.CLIENT, 3), url=url)
                    return await HttpPrograms(session, job_key=KEY).perform(FetchInfo(pod=called))

                assert isinstance(await ask(named(url, "client-3")), ClientInfo)
                for name in ("client-4", "aggregator-3", "aggregator"):
                    with pytest.raises(CallError, match="Hostname mismatch"):
                        await ask(named(url, name))
                with pytest.raises(CallError, match=r"ServerDisconnectedError|ClientOSError"):
                    await ask(plain(url))
        finally:
            client.kill()


@pytest.mark.slow
@pytest.mark.parametrize("staging", [0, 64 << 20], ids=["disk", "memory"])
async def test_large_uploads_arrive_whole_also_after_a_refused_one(tmp_path, staging):
    values = np.random.default_rng(1).integers(-1000, 1000, 6_000_001).astype(np.float32)
    update = encode_update({"w": values}, examples=7, report=TrainingReport())
    with second_aggregator(tmp_path, "--staging-bytes", str(staging)) as program:
        root, base = named(program.url, "aggregator-1"), None
        async with open_session(CLIENT, tls=PodTls(OURS)) as session, open_session(None) as of_plain_job:
            transfer = Transfer(session, job_uid=JOB)
            for number in range(3):
                path = f"{root}/v1/rounds/{number}"
                spec = {"jobUid": JOB, "term": 1, "attempt": 1, "base": base, "deadlineSeconds": 600, "minReports": 1}
                spec |= {"participants": [{"client": 0, "name": "client-0"}], "clientsPerRound": 1}
                await transfer.send_json("PUT", path, json.dumps(spec), OPERATOR, seconds=WAIT_SECONDS)
                urls = {"upload_url": f"{path}/updates/0", "failure_url": path}
                boot = program.announcement["bootId"]
                target = Destination(term=1, attempt=1, boot_id=boot, deadline_seconds=600, **urls)
                with pytest.raises(TransferError, match="attempt"):
                    await transfer.upload(target.model_copy(update={"attempt": 2}), update, seconds=WAIT_SECONDS)
                await transfer.upload(target, update, seconds=WAIT_SECONDS)
                async with session.get(**verified(f"{path}?wait=30"), headers=OPERATOR) as answer:
                    base = base_of((await answer.json())["record"])

            token = credential(aggregator_key(KEY), "model/2")
            origin = ModelOrigin(model_url=f"{root}/v1/models/2", digest=base["digest"], token=token, authority=OURS)
            data, _ = await Transfer(of_plain_job, job_uid="other").fetch(origin, seconds=WAIT_SECONDS)
    np.testing.assert_array_equal(decode(data)[0]["w"], 3 * values)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("program", "changes", "message"),
    [
        ("aggregator", {TLS_POD_VARIABLE: "not valid"}, "FEDJOB_TLS_POD: not a key with its certificate"),
        ("aggregator", {"FEDJOB_TLS_CERT": __file__}, "--tls-cert cannot be used in a pod"),
        ("client", {TLS_AUTHORITY_VARIABLE: "é"}, "FEDJOB_TLS_AUTHORITY: expected the certificate"),
        ("client", {TLS_POD_VARIABLE: ""}, "FEDJOB_TLS_POD: expected a key and a certificate"),
    ],
)
def test_a_program_does_not_start_without_valid_credentials(tmp_path, program, changes, message):
    variables = environment(**credentials(program, 0) | changes, FEDJOB_TERMINATION_LOG=os.fspath(tmp_path / "end"))
    settings = {"env": variables, "cwd": tmp_path, "timeout": WAIT_SECONDS}
    done = subprocess.run(command(program), capture_output=True, check=False, **settings)
    assert (done.returncode, done.stdout) == (2, b"")
    assert message in json.loads((tmp_path / "end").read_text(encoding="utf-8"))["message"]


@pytest.mark.slow
def test_a_local_run_needs_a_certificate_only_beyond_loopback(tmp_path):
    file = write_manifest(tmp_path, a_job("j", rounds=1, clients=3, **MASKED))
    done = fedjob("run", file, "--listen", "127.0.0.1:0", cwd=tmp_path)
    assert done.returncode == 0, done.stdout + done.stderr
    with live_run(file, tmp_path / "open", "--listen", "0.0.0.0:0", "--insecure") as run:
        wait_until(lambda: "give one with --tls-cert" in " ".join(run.output.split()), lambda: run.output)
        assert list((tmp_path / "open").rglob("*.safetensors")) == []
