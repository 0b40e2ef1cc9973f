"""What a server receives from a member is in the member's audit log, before it arrives."""

import asyncio
import json
from collections import Counter
from contextlib import asynccontextmanager
from types import SimpleNamespace

import pytest
import xxhash
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from fedjob_agent._policy.policy_file import read_site
from fedjob_agent._state.audit import Entry
from fedjob_client._policy.policy import SitePolicy
from fedjob_client.settings import Settings
from tests.released.releases import RELEASES
from tests.support.cohorts import COLUMNS, write_table
from tests.support.proxied_study import MASKED, SITES, audit_lines, proxied_study, write_site
from tests.support.recording_proxy import CUT
from tests.support.waiting import WAIT_SECONDS, async_wait_until
from tests.unit.client.asgi import serving

NAMES = [column["name"] for column in COLUMNS]
DESTINATION = {"term": 1, "attempt": 1, "bootId": "b", "deadlineSeconds": 600}
URLS = {"uploadUrl": "http://127.0.0.1/up", "failureUrl": "http://127.0.0.1/failure"}
INIT = {"jobUid": "uid-1", "round": 0, "clients": [0], "seed": 1, "destination": DESTINATION | URLS}


class Receipts:
    """The messages of a site, and those whose line was missing when they arrived."""

    def __init__(self, folder):
        self.folder, self.received, self.unlogged = folder, Counter(), []

    def logged(self):
        return Counter((line["digest"], line["message_bytes"]) for line in audit_lines(self.folder))

    def add(self, path, body):
        """Return how often this body has arrived."""
        if not body or path.partition("?")[0] in ("/clients", "/v1/clients"):
            return 0
        key = f"xxh3-128:{xxhash.xxh3_128_hexdigest(body)}", len(body)
        self.received[key] += 1
        if self.received[key] > self.logged()[key]:
            self.unlogged.append(path)
        return self.received[key]


@asynccontextmanager
async def a_member(folder, site):
    """Yield the server of a real member in this process. ``on_upload`` returns the status for an upload."""
    requests, answers = asyncio.Queue(), asyncio.Queue()

    async def handle(request):
        server.receipts.add(request.path, body := await request.read())
        if request.path == "/clients":
            return web.json_response({"registered": 1, "client": 0})
        if request.path == "/v1/clients":
            found = [] if json.loads(body)["isLeaving"] else [await requests.get()]
            return web.json_response({"client": 0, "round": None, "connected": 1, "requests": found})
        if request.path == "/up":
            server.uploads += 1
            return web.Response(status=server.on_upload())
        answers.put_nowait(json.loads(body))
        return web.Response()

    async def ask(method, path, body=None):
        requests.put_nowait({"id": "1", "method": method, "path": path, "body": json.dumps(body)})
        return json.loads((await asyncio.wait_for(answers.get(), WAIT_SECONDS))["body"])

    server = SimpleNamespace(ask=ask, receipts=Receipts(folder), uploads=0, on_upload=lambda: 200)
    async with RawTestServer(handle) as running:
        settings = Settings(server_urls=(f"http://127.0.0.1:{running.port}",), state_dir=folder, site=site)
        async with serving(settings):
            yield server
    assert not server.receipts.unlogged


def a_job(number=1, model="logistic", **parameters):
    names = {"jobUid": f"uid-{number}", "jobName": f"job-{number}", "name": "north"}
    return names | {"model": {"name": model}, "data": {"name": "patients", "parameters": {"label": "ill"} | parameters}}


def csv_site(folder, width=2):
    columns = {f"gene{number}": range(number, number + 20) for number in range(width)} | {"ill": [0, 1] * 10}
    return SitePolicy.model_validate({"data": {"patients": {"path": str(write_table(folder / "genes.csv", columns))}}})


async def test_every_answer_has_a_line_with_its_own_job(tmp_path):
    async with a_member(tmp_path, read_site(write_site(tmp_path))) as server:
        await server.ask("GET", "/v1/info")
        info = await server.ask("PUT", "/v1/job", a_job(positive=[1], ignore=["year"]))
        for _ in range(2):
            await server.ask("PUT", "/v1/job", a_job(2, "mlp"))
        problem = await server.ask("PUT", "/v1/job", a_job(3, label="absent"))
        await server.ask("PUT", "/v1/job", [])
        await server.ask(
            "POST", "/v1/steps?wait=30", {"jobUid": "uid-1", "purpose": "Survey", "round": 0, "clients": [0]}
        )
        await server.ask("POST", "/v1/steps", INIT | {"round": 4})
        await server.ask("GET", "/v1/unknown")
    assert server.receipts.logged() == server.receipts.received
    lines = audit_lines(tmp_path)
    assert [(line["task"], line.get("job_uid"), "refused" in line, "error" in line) for line in lines] == [
        ("status", None, False, False),
        ("join", "uid-1", False, False),
        *[("join", "uid-2", True, False)] * 2,
        ("join", "uid-3", True, False),
        ("join", None, True, False),
        ("survey", "uid-1", False, False),
        ("train", "uid-1", False, True),
        ("other", "uid-1", False, True),
    ]
    joined, failed, survey = lines[1], lines[4], lines[6]
    for line in (joined, survey):
        named = [line[name] for name in ("job", "data", "columns", "outcome", "model")]
        assert named == ["job-1", "patients", NAMES[:-1], "ill", "logistic"]
    assert joined["told"]["examples"] == info["examples"] == 120
    assert joined["analysis"]["data"]["parameters"] == {"label": "ill", "positive": [1], "ignore": ["year"]}
    assert (failed["outcome"], problem["detail"].endswith(failed["refused"])) == ("absent", True)


async def test_an_update_waits_while_its_line_cannot_be_written(tmp_path, caplog):
    file, kept = tmp_path / "audit.jsonl", tmp_path / "kept"
    async with a_member(tmp_path, csv_site(tmp_path)) as server:
        await server.ask("PUT", "/v1/job", a_job())
        server.on_upload = lambda: 503
        await server.ask("POST", "/v1/steps", INIT)

        def block_the_log():
            file.rename(kept)
            file.mkdir()
            server.uploads, server.on_upload = 0, lambda: 200
            return 503

        server.on_upload = block_the_log
        await async_wait_until(lambda: "audit log cannot be written" in caplog.text, "the error")
        assert server.uploads == 0
        server.receipts.received.clear()  # their lines were moved away
        file.rmdir()
        await async_wait_until(lambda: server.uploads, "the upload")
        assert [line["task"] for line in audit_lines(tmp_path)] == ["init"]


async def test_an_answer_stays_at_the_site_without_its_line(tmp_path, caplog):
    (tmp_path / "audit.jsonl").mkdir()
    async with a_member(tmp_path, csv_site(tmp_path)) as server:
        asking = asyncio.create_task(server.ask("PUT", "/v1/job", a_job()))
        await async_wait_until(lambda: "audit log cannot be written" in caplog.text, "the error")
        asking.cancel()
        (tmp_path / "audit.jsonl").rmdir()
        await server.ask("GET", "/v1/info")
    assert server.receipts.received.total() == len(audit_lines(tmp_path)) == 1


async def test_only_join_repeats_a_long_list_of_columns(tmp_path):
    async with a_member(tmp_path, csv_site(tmp_path, 130)) as server:
        await server.ask("PUT", "/v1/job", a_job())
        await server.ask("GET", "/v1/info")
    found = [(len(line["columns"]), line.get("more_columns"), line["outcome"]) for line in audit_lines(tmp_path)]
    assert found == [(130, None, "ill"), (100, 30, "ill")]


def test_released_lines_keep_their_fields():
    files = [file for release in RELEASES for file in release.folder.rglob("audit.jsonl")]
    lines = [line for file in files for line in audit_lines(file.parent)]
    assert lines
    assert [Entry(**line).model_dump(mode="json", exclude_none=True) for line in lines] == lines


@pytest.mark.slow
@pytest.mark.parametrize(("sites", "changes"), [(SITES[:1], {}), (SITES, MASKED)], ids=["plain", "masked"])
def test_a_study_has_a_line_for_every_try(tmp_path, sites, changes):
    receipts, seeds = {name: Receipts(tmp_path / name) for name in sites}, []

    def fail_each_upload_thrice(name, path, body):
        count = receipts[name].add(path, body)
        if "/answers/" in path and (seed := json.loads(json.loads(body)["body"]).get("seed")):
            seeds.append(seed)
        return {1: CUT, 2: 502, 3: CUT}.get(count) if "/updates/" in path or "/masked/" in path else None

    with proxied_study(tmp_path, sites, fail_each_upload_thrice, **changes) as run:
        assert run.finish() == 0, run.output
    assert bool(seeds) == bool(changes)
    for name, own in receipts.items():
        lines = audit_lines(tmp_path / name)
        assert not own.unlogged
        assert own.received.keys() == own.logged().keys()
        assert Counter(line["round"] for line in lines if line["task"] == "train") == {1: 4, 2: 4}
        named = {(line["job"], line["data"], line["outcome"], line["model"], *line["columns"]) for line in lines}
        assert named == {("study", "patients", "ill", "logistic", *NAMES)}
        results = [line for line in lines if line["sent_bytes"] and line["task"] != "init"]
        assert {line["task"] for line in results} - {"reveal"} == {"survey", "train", "evaluate"}
        assert {"seal" in line.get("privacy", ()) for line in results} == {bool(changes)}
        assert not [seed for seed in seeds if seed in str(lines)]
