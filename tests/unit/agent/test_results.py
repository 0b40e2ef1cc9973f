"""A site fetches model and report."""

import asyncio
import hashlib
from functools import partial

import pytest
from aiohttp import web
from aiohttp.test_utils import RawTestServer

from fedjob_agent._hub import results
from fedjob_agent._hub.transport import Route, get_range, open_session
from fedjob_client.errors import RefusedError
from fedjob_protocol._federation.site_api import JobNotice
from fedjob_protocol._transfer.errors import TransferError
from tests.support.browser import browser_tab

MODEL = {"model.safetensors": bytes(range(100))}


class Hub:
    def __init__(self, files, cut_at=None):
        self.files, self.cut_at, self.sent = files, cut_at, 0
        listed = [
            {"name": name, "size": len(data), "digest": f"sha256:{hashlib.sha256(data).hexdigest()}"}
            for name, data in files.items()
        ]
        digests = dict.fromkeys(("analysis", "keys"), listed[0]["digest"])
        self.notice = JobNotice(uid="a", name="a", announced_at=0, state="Complete", files=listed, **digests)

    async def download(self, name, download):
        async def answer(request):
            data, asked = self.files[name], request.http_range
            if asked.start == self.cut_at:
                return web.Response(status=502)
            part = data[asked][:30]
            self.sent += len(part)
            header = f"bytes {asked.start}-{asked.start + len(part) - 1}/{len(data)}"
            return web.Response(status=206, body=part, headers={"Content-Range": header})

        async with RawTestServer(answer) as server, open_session() as session:
            route = Route(url=str(server.make_url("")), authorities=None, proxy=None)
            await download.fetch(partial(get_range, session, route, "/file", "credential"))

    async def fetch(self, target, most=100):
        return await results.fetch_results(self.notice, target, self.download, most)


async def test_a_cut_download_goes_on_and_the_hub_chooses_no_names(tmp_path):
    hub = Hub(MODEL | {"../site.yaml": b"x", "code.tar.gz": b"x"}, cut_at=60)
    with pytest.raises(TransferError, match="status 502"):
        await hub.fetch(tmp_path / "job")
    hub.cut_at = None
    assert not results.has_results(hub.notice, tmp_path / "job")
    assert await hub.fetch(tmp_path / "job")
    assert await hub.fetch(tmp_path / "job")
    assert hub.sent == 100
    assert results.has_results(hub.notice.model_copy(update={"files": ()}), tmp_path / "job"), "the hub prunes its own"
    assert {file.name: file.read_bytes() for file in tmp_path.rglob("[!.]*.*")} == MODEL


async def test_a_large_or_altered_model_is_not_stored(tmp_path):
    hub = Hub(MODEL)
    with pytest.raises(RefusedError, match="maxModelBytes"):
        await hub.fetch(tmp_path, 99)
    hub.files = {"model.safetensors": bytes(100)}
    with pytest.raises(RefusedError, match="digest"):
        await hub.fetch(tmp_path)
    assert not [*tmp_path.iterdir()]


async def test_a_hub_cannot_send_more_than_it_has_listed(tmp_path):
    hub = Hub(MODEL)
    hub.files = {"model.safetensors": bytes(1000)}
    with pytest.raises(TransferError, match=r"sends 1000 bytes of model\.safetensors in place of 100"):
        await hub.fetch(tmp_path)
    assert hub.sent == 30


def seen(*files):
    """Return the text of each page once the browser has nothing more to load."""
    with browser_tab() as tab:
        texts = []
        for file in files:
            tab.page.goto(file.as_uri(), wait_until="networkidle")
            texts.append(tab.page.inner_text("body"))
        return texts


@pytest.mark.slow
async def test_a_browser_runs_no_script_of_a_report(tmp_path):
    page = b"<!doctype html><body>calm<script>document.body.append('has ' + 'run')</script>"
    (tmp_path / "sent.html").write_bytes(page)
    await Hub(MODEL | {"report.html": page}).fetch(tmp_path)
    sent, stored = await asyncio.to_thread(seen, tmp_path / "sent.html", tmp_path / "report.html")
    assert "has run" in sent
    assert "calm" in stored
    assert "has run" not in stored


@pytest.mark.slow
async def test_a_report_leads_the_browser_to_no_other_page(tmp_path):
    (tmp_path / "other.html").write_text("elsewhere")
    await Hub(MODEL | {"report.html": b"<meta HTTP-equiv=refresh content='0; other.html'>calm"}).fetch(tmp_path)
    (text,) = await asyncio.to_thread(seen, tmp_path / "report.html")
    assert "calm" in text
