"""A member's transfers through cut connections, a hub's forwarder and nginx."""

import asyncio
import hashlib
import socket
from contextlib import AsyncExitStack, asynccontextmanager
from types import SimpleNamespace

import numpy as np
import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from fedjob_aggregator._federation.forwarding import Forwarder, Passage
from fedjob_client._tasks.transfer.aggregator import Transfer, TransferError, open_session
from fedjob_client._training.encoding import encode_update
from fedjob_client._training.quantization import narrowed
from fedjob_protocol._messages.client_api import Destination, ModelOrigin
from fedjob_protocol._messages.progress import PROGRESS_HEADER, TransferProgress
from fedjob_protocol._numerics.tensors import decode, encode
from fedjob_protocol._transfer.plan import MAX_PARALLEL
from fedjob_protocol._transfer.upload import PIECE_BYTES
from fedjob_protocol.aggregator_api import TrainingReport
from tests.support.cutting_proxy import cutting_proxy
from tests.support.nginx import needs_nginx, nginx
from tests.support.outside import hand_started
from tests.support.runs import live_run, manifest, write_manifest
from tests.support.served import served
from tests.support.tcp_ports import free_port
from tests.support.waiting import WAIT_SECONDS, async_wait_until
from tests.unit.aggregator.harness import JOB, running

MB = 10**6
URL = "http://aggregator.invalid/v1/rounds/0/updates/0"
TARGET = Destination(term=1, attempt=1, boot_id="boot", upload_url=URL, failure_url=URL, deadline_seconds=600)
MODEL = ModelOrigin(model_url="http://aggregator.invalid/v1/models/0")
WAYS = pytest.mark.parametrize(
    "way", ["direct", "hub", *(pytest.param(way, marks=needs_nginx) for way in ("nginx", "nginx-hub"))]
)


@pytest.fixture(scope="module")
def update():
    values = np.arange(5 * MB, dtype=np.float32)
    return encode_update({"a": values[:1001], "b": values[1001:]}, examples=7, report=TrainingReport())


@asynccontextmanager
async def connected(folder, way="direct", rules="", **settings):
    """Yield a member's transfer, its link and audit lines, and an aggregator that waits for the initial model."""
    async with running(folder / "job", **settings) as api, AsyncExitStack() as stack:
        await api.open(0, clients=1, maxModelBytes=1 << 30, deadlineSeconds=600)
        url, root, lines = api.url, "", []
        if "hub" in way:
            forwarder = Forwarder(lambda *_: Passage(api.url, None, ""))
            stack.push_async_callback(forwarder.close)
            url, root = await stack.enter_async_context(served(forwarder)), "/jobs/one"
        if "nginx" in way:
            url = stack.enter_context(nginx(folder, f"127.0.0.1:{free_port()}", url.removeprefix("http://"), rules))
        async with cutting_proxy(url) as link, open_session(None) as session:
            transfer = Transfer(session, job_uid=JOB, roots=[link.url + root])
            transfer.site_pass, transfer.piece_bytes = "pass", PIECE_BYTES
            transfer.audit_with(lambda *line: lines.append((link.up.passed_bytes, *line[2:])), requires_tls=False)
            yield SimpleNamespace(api=api, link=link, transfer=transfer, lines=lines)


async def deliver(site, update, target=TARGET, number=0):
    """Upload with retries, as a member's runner does; return the committed model."""

    async def is_sent():
        try:
            await site.transfer.upload(target, update, seconds=WAIT_SECONDS)
        except TransferError as error:
            if not error.retryable:
                raise
            return False
        return True

    await async_wait_until(is_sent, "the update is delivered")
    record = (await site.api.wait(number))["record"]
    assert record["contributors"][0]["digest"] == update.digest
    return MODEL.model_copy(update={"digest": record["digest"]})


@WAYS
async def test_a_cut_costs_at_most_a_piece(tmp_path, update, way):
    async with connected(tmp_path, way) as site:
        up, down = site.link.up, site.link.down
        up.cuts, down.cuts = ([3 * MB, 7 * MB, 11 * MB, 15 * MB, 19 * MB] for _ in range(2))
        model = await deliver(site, update)
        assert (await site.transfer.fetch(model, seconds=WAIT_SECONDS))[1] == model.digest
    assert not up.cuts
    assert not down.cuts
    assert max(up.passed_bytes, down.passed_bytes) < update.size + 5 * MB


async def there_and_back(site, update):
    """Upload and download with retries, as a member does, and verify both digests."""
    model = await deliver(site, update)
    async with asyncio.timeout(WAIT_SECONDS):
        await site.transfer.load_with_retries(model, silence_seconds=WAIT_SECONDS)


@WAYS
@pytest.mark.parametrize("cut_bytes", [200_000, pytest.param(2 * MB, marks=pytest.mark.slow)])
async def test_transfers_end_if_every_connection_is_cut(tmp_path, update, way, cut_bytes, caplog):
    async with connected(tmp_path, way) as site:
        site.link.up.cuts_each = site.link.down.cuts_each = cut_bytes
        await there_and_back(site, update)
    assert len(site.lines) <= 3, "a broken range needs no line"
    assert 1 <= caplog.text.count("upload interrupted") <= 10
    assert caplog.text.count("download interrupted") <= 10
    if "nginx" not in way:  # it drops a broken request
        assert site.link.up.passed_bytes < 1.5 * update.size


@WAYS
async def test_an_update_of_one_piece_goes_in_ranges_once_it_has_failed(tmp_path, way):
    update = encode_update({"w": np.ones(200_000, np.float32)}, examples=7, report=TrainingReport())
    async with connected(tmp_path, way) as site:
        site.link.up.cuts_each = 200_000
        await deliver(site, update)
    assert len(site.lines) <= 3


@pytest.mark.parametrize("way", ["direct", "hub"])
async def test_a_dead_connection_costs_only_its_range(tmp_path, update, way, monkeypatch, caplog):
    monkeypatch.setattr("fedjob_protocol._transfer.plan.LEAST_PATIENCE_SECONDS", 0.3)
    monkeypatch.setattr("fedjob_protocol._transfer.plan.MOST_PATIENCE_SECONDS", 0.5)
    async with connected(tmp_path, way) as site:
        site.link.up.deaths, site.link.down.deaths = [3 * MB], [3 * MB]
        await there_and_back(site, update)
    assert not site.link.up.deaths + site.link.down.deaths
    assert "no answer for" in caplog.text
    assert max(site.link.up.passed_bytes, site.link.down.passed_bytes) < 1.5 * update.size


@needs_nginx
@pytest.mark.parametrize(
    "rules",
    [
        "client_max_body_size 100k;",
        'proxy_set_header Range "";',
        'proxy_set_header Range ""; sub_filter_types *; sub_filter "never there" "";',
        'sub_filter_types *; sub_filter "never there" "";',
    ],
    ids=["small requests", "no ranges", "chunked without ranges", "chunked without ETag"],
)
async def test_transfers_pass_a_proxy_that_changes_them(tmp_path, update, rules):
    async with connected(tmp_path, "nginx-hub", rules) as site:
        await there_and_back(site, update)
        assert site.link.down.passed_bytes < 1.1 * update.size
        data, _ = await site.transfer.fetch(MODEL, seconds=WAIT_SECONDS)  # without a digest
        assert data == await site.api.get("/v1/models/0")


@pytest.mark.parametrize("status", [403, 502])
async def test_a_download_passes_a_limit_on_answers_and_tells_its_progress(status):
    content, told = np.random.default_rng(0).bytes(3 * MB), []

    async def answer(request):
        told.append(TransferProgress.parse(request.headers[PROGRESS_HEADER]))
        begin, part = request.http_range.start, content[request.http_range]
        headers = {"ETag": '"a"', "Content-Range": f"bytes {begin}-{begin + len(part) - 1}/{len(content)}"}
        return (
            web.Response(status=206, body=part, headers=headers) if len(part) < 300_000 else web.Response(status=status)
        )

    async with RawTestServer(answer) as server, open_session(None) as session:
        transfer = Transfer(session, job_uid=JOB, roots=[str(server.make_url(""))])
        assert (await transfer.fetch(MODEL, seconds=WAIT_SECONDS))[0] == content
    assert told[0] == TransferProgress(way="down", done=0, total=0, retries=0)
    assert (told[-1].total, told[-1].retries >= 2, told[-1].done > 0) == (len(content), True, True)


async def test_kept_bytes_cannot_be_replaced_after_they_were_hashed():
    content, requests = bytes(range(200)), []

    async def answer(request):
        requests.append(request)
        if len(requests) == 1:
            return web.Response(status=206, body=content[:100], headers={"Content-Range": "bytes 0-99/200"})
        return web.Response(body=bytes(100) + content[100:])

    model = MODEL.model_copy(update={"digest": f"sha256:{hashlib.sha256(content).hexdigest()}"})
    async with RawTestServer(answer) as server, open_session(None) as session:
        transfer = Transfer(session, job_uid=JOB, roots=[str(server.make_url(""))])
        assert (await transfer.fetch(model, seconds=WAIT_SECONDS))[0] == content


async def test_transfers_go_on_after_an_outage(tmp_path, update):
    async with connected(tmp_path, "hub") as site:
        link = site.link
        link.up.cuts, link.down.cuts, link.stays_down = [18 * MB], [18 * MB], True
        with pytest.raises(TransferError):
            await site.transfer.upload(TARGET, update, seconds=WAIT_SECONDS)
        link.is_down, before = False, link.up.passed_bytes
        model = await deliver(site, update)
        with pytest.raises(TransferError):
            await site.transfer.fetch(model, seconds=WAIT_SECONDS)
        link.is_down = False
        await site.transfer.fetch(model, seconds=WAIT_SECONDS)
    assert link.up.passed_bytes < update.size + MAX_PARALLEL * MB
    assert link.down.passed_bytes < update.size + MB
    assert site.lines[-1][0] >= before, "the resumption has its line"


async def test_a_download_without_a_deadline_ends_only_when_it_gets_no_further(monkeypatch):
    content, starts = bytes(100), []
    monkeypatch.setattr(
        "fedjob_client._tasks.transfer.aggregator.pause_seconds", lambda failures, _: (failures - 1) * 60
    )

    async def answer(request):
        """Send ten more bytes, then fail once. From the middle on, only fail."""
        start = request.http_range.start or 0
        starts.append(start)
        if len(starts) % 2 == 0 or start >= 50:
            return web.Response(status=502)
        headers = {"ETag": '"a"', "Content-Length": str(100 - start), "Content-Range": f"bytes {start}-99/100"}
        response = web.StreamResponse(status=206 if start else 200, headers=headers)
        response.force_close()
        await response.prepare(request)
        await response.write(content[:10])
        await asyncio.sleep(0.02)  # aiohttp drops the bytes that arrive together with the end of the connection
        return response

    async with RawTestServer(answer) as server, open_session(None) as session:
        transfer = Transfer(session, job_uid=JOB, roots=[str(server.make_url(""))])
        with pytest.raises(TransferError, match="status 502"):
            await transfer.load_with_retries(MODEL, silence_seconds=0.01)
    assert starts[-1] == 50


@pytest.mark.parametrize(
    ("way", "values", "piece_bytes"),
    [("direct", 3 * MB, None), ("hub", 3 * MB, PIECE_BYTES), ("hub", 100_000, PIECE_BYTES)],
    ids=["plain", "in pieces", "whole through a hub"],
)
async def test_an_upload_that_waits_for_room_is_sent_once(tmp_path, monkeypatch, way, values, piece_bytes):
    monkeypatch.setattr("fedjob_aggregator._uploads.partial.WAIT_SECONDS", 0.01)
    monkeypatch.setattr("fedjob_client._tasks.transfer.session.EXPECT_SECONDS", 0.01)
    model = {"w": np.ones(values, np.float32)}
    body, update = encode(model), encode_update(model, examples=7, report=TrainingReport())
    has_begun, may_finish = asyncio.Event(), asyncio.Event()

    async def slow_body():
        yield body[:-1]
        has_begun.set()
        await may_finish.wait()
        yield body[-1:]

    async with connected(tmp_path, way, max_uploads=1) as site:
        api = site.api
        await api.upload(0, body=body)
        await api.wait(0)
        await api.open(1, clients=2)
        headers = api.headers(body) | {"Content-Length": str(len(body))}
        first = asyncio.create_task(
            api.call("PUT", "/v1/rounds/1/updates/1", data=slow_body(), headers=headers, expect100=True)
        )
        await has_begun.wait()
        site.transfer.piece_bytes = piece_bytes
        target = TARGET.model_copy(update={"upload_url": URL.replace("rounds/0", "rounds/1")})
        second = asyncio.create_task(site.transfer.upload(target, update, seconds=WAIT_SECONDS))
        assert not (await asyncio.wait([second], timeout=0.5))[0]
        may_finish.set()
        await asyncio.gather(first, second)
        assert len((await api.wait(1))["record"]["contributors"]) == 2
    assert len(site.lines) == 1
    assert site.link.up.passed_bytes < 1.1 * update.size


async def test_a_connection_probes_its_peer_while_it_waits():
    async def answer(request):
        response = web.StreamResponse()
        await response.prepare(request)
        await may_end.wait()
        return response

    may_end = asyncio.Event()
    async with RawTestServer(answer) as server, open_session(None) as session, session.get(server.make_url("")) as got:
        assert got.connection.transport.get_extra_info("socket").getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
        may_end.set()


async def test_a_model_above_the_site_s_limit_names_its_policy(tmp_path):
    async with connected(tmp_path) as site:
        await site.api.upload(0)
        await site.api.wait(0)
        site.transfer.max_model_bytes = 100
        with pytest.raises(TransferError, match=r"the limit is 100; raise limits\.maxModelBytes in the site's policy"):
            await site.transfer.load(MODEL, seconds=WAIT_SECONDS)


async def test_one_line_precedes_all_pieces(tmp_path, update):
    async with connected(tmp_path) as site:
        await deliver(site, update)
    assert site.lines == [(0, update.size, update.digest)]


async def test_a_rounded_update_is_resumed_and_audited_as_it_is_sent(tmp_path):
    model = {"w": np.zeros((2001, 2001), np.float32)}
    ones = encode_update({"w": model["w"] + 127}, examples=7, report=TrainingReport())
    update = narrowed(ones, model, frozenset(model))
    async with connected(tmp_path) as site:
        await site.api.upload(0, body=encode(model))
        await site.api.wait(0)
        await site.api.open(1, clients=1, updateType="Float16")
        site.link.up.cuts = [3 * MB]
        target = TARGET.model_copy(update={"upload_url": URL.replace("rounds/0", "rounds/1")})
        await deliver(site, update, target, 1)
        assert (decode(await site.api.get("/v1/models/1"))[0]["w"] == 127).all()
    assert not site.link.up.cuts
    assert {line[1:] for line in site.lines} == {(update.size, update.digest)}


async def test_nothing_leaves_without_its_line(tmp_path, update):
    def full(*_):
        raise TransferError("the disk is full", retryable=True)

    async with connected(tmp_path) as site:
        site.transfer.audit_with(full, requires_tls=False)
        with pytest.raises(TransferError, match="the disk is full"):
            await site.transfer.upload(TARGET, update, seconds=WAIT_SECONDS)
    assert site.link.up.passed_bytes == 0


@WAYS
async def test_a_refused_upload_costs_no_piece(tmp_path, update, way):
    async with connected(tmp_path, way) as site:
        with pytest.raises(TransferError) as refused:
            await site.transfer.upload(TARGET.model_copy(update={"boot_id": "old"}), update, seconds=WAIT_SECONDS)
    assert refused.value.code == "wrong-boot"
    assert site.link.up.passed_bytes < 2000


@pytest.mark.parametrize(
    ("status", "tag", "part"), [(200, '"new"', "all"), (206, '"new"', "rest"), (206, '"old"', "start")]
)
async def test_a_download_never_joins_parts_that_do_not_belong_together(status, tag, part):
    ranges = []

    async def answer(request):
        ranges.append(request.headers.get("Range"))
        if len(ranges) == 1:
            response = web.StreamResponse(headers={"ETag": '"old"', "Content-Length": str(8 * MB)})
            response.force_close()
            await response.prepare(request)
            await response.write(b"o" * 4 * MB)
            return response
        if status == 200 or not ranges[-1]:
            return web.Response(body=b"new")
        length = 8 * MB - request.http_range.start
        start = 0 if part == "start" else request.http_range.start
        headers = {"ETag": tag, "Content-Range": f"bytes {start}-{start + length - 1}/{8 * MB}"}
        return web.Response(status=status, body=bytes(length), headers=headers)

    async with RawTestServer(answer) as server, open_session(None) as session:
        transfer = Transfer(session, job_uid=JOB, roots=[str(server.make_url(""))])
        if part == "start":
            with pytest.raises(TransferError, match="another part"):
                await transfer.fetch(MODEL, seconds=WAIT_SECONDS)
            status = 200
        assert (await transfer.fetch(MODEL, seconds=WAIT_SECONDS))[0] == b"new"
    assert ranges[1]


@pytest.mark.slow
@needs_nginx
@pytest.mark.parametrize(
    ("count", "changes"), [(1, {}), (3, {"privacy": {"secureAggregation": {}}})], ids=["plain", "masked"]
)
def test_a_job_with_a_large_model_passes_the_defaults_of_nginx(tmp_path, count, changes):
    inner, outer = (f"127.0.0.1:{free_port()}" for _ in range(2))
    wide = {"name": "mlp", "parameters": {"hiddenSizes": [700, 700]}}
    groups = [{"name": "sites", "external": {"minClients": count}}]
    job = manifest("proxied", rounds=1, model=wide, data={"name": "digits"}, clientGroups=groups, **changes)
    with (
        nginx(tmp_path, outer, inner) as url,
        live_run(write_manifest(tmp_path, job), tmp_path / "run", "--listen", inner) as run,
        hand_started(tmp_path, url, count),
    ):
        assert run.finish() == 0, run.output
    assert "too large body" not in (tmp_path / "nginx.log").read_text()
