"""A site fetches model and report."""

import asyncio
import hashlib

import pytest

from fedjob_agent._hub import results
from fedjob_client.errors import RefusedError
from fedjob_protocol._federation.site_api import JobNotice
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

    async def get(self, name, start, end):
        if start == self.cut_at:
            self.cut_at = None
            raise ConnectionError
        self.sent += end - start
        return self.files[name][start:end]

    async def fetch(self, target, most=100):
        return await results.fetch_results(self.notice, target, self.get, most)


async def test_a_cut_download_goes_on_and_the_hub_chooses_no_names(tmp_path, monkeypatch):
    monkeypatch.setattr(results, "PIECE_BYTES", 30)
    hub = Hub(MODEL | {"../site.yaml": b"x", "code.tar.gz": b"x"}, cut_at=60)
    with pytest.raises(ConnectionError):
        await hub.fetch(tmp_path / "job")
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
