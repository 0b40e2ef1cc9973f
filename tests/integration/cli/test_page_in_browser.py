"""The page of a run in a real browser, which all tests share."""

import re
import signal
from contextlib import closing

import pytest

from fedjob._local.folder import RunFolder
from fedjob._page.serve import PageServer
from tests.integration.cli.test_run import with_trainer
from tests.integration.steering import holding, invoke
from tests.support.browser import browser_tab
from tests.support.runs import live_run
from tests.unit.cli.page.test_page import stored_run

HOSTILE = """
from misbehaving import Misbehaving

class Hostile(Misbehaving):
    def train(self, params, config):
        raise ValueError("<img src=x onerror=document.title='owned'>")
"""
SELECTED = "() => getSelection().toString()"


@pytest.fixture(scope="module")
def tab():
    with browser_tab() as tab:
        yield tab


def address(run):
    return run.wait_until(lambda: re.search(r"^page: (\S+)\n", run.output, re.MULTILINE), "the page's address")[1]


def once_shown(tab, text):
    """Return the page's text as soon as it has this part."""
    tab.page.get_by_text(text).filter(visible=True).first.wait_for()
    return tab.page.inner_text("body")


@pytest.mark.slow
def test_the_page_follows_a_run_through_killed_programs_to_its_end(tab, tmp_path):
    with live_run(with_trainer(tmp_path, rounds=4), tmp_path / "run", settings=holding(tmp_path, 2, 4)) as run:
        tab.open(address(run))
        once_shown(tab, "own: Running, round 2 of 4")
        tab.page.get_by_role("link", name="newest model (round 1)").focus()
        tab.page.locator("#rounds tr").nth(1).select_text()
        first_round = tab.page.evaluate(SELECTED)

        run.programs()["client-1"].kill()
        once_shown(tab, "client 1 lost its process: Crashed: killed by SIGKILL")
        (tmp_path / "hold-2").unlink()
        once_shown(tab, "own: Running, round 4 of 4")
        assert first_round.split()[0] == "1"
        assert tab.page.evaluate(SELECTED) == first_round
        assert tab.page.inner_text(":focus") == "newest model (round 3)"
        assert tab.page.get_by_role("img", name="accuracy by round").is_visible()

        run.programs()["aggregator"].kill()
        (tmp_path / "hold-4").unlink()
        assert run.finish() == 0
    text = once_shown(tab, "own: Complete")
    assert run.folder.digests()[4] in text
    assert f"fedjob open {tmp_path / 'run'}" in text
    assert tab.page.get_by_role("link").count() == 0  # nothing would answer them
    assert text.count("client 1 lost its process") == 1
    assert "client 1 lost its process: Crashed: killed by SIGKILL" in invoke("describe", "./run", cwd=tmp_path).stdout


def test_a_browser_that_starts_after_the_failure_of_a_run_shows_it_and_its_markup_as_text(tab, tmp_path):
    file = with_trainer(tmp_path)
    (tmp_path / "hostile.py").write_text(HOSTILE)
    file.write_text(file.read_text().replace("misbehaving:Misbehaving", "hostile:Hostile"))
    with live_run(file, tmp_path / "run", "--open", settings={"BROWSER": "true"}) as run:
        run.wait_until(lambda: "Failed: " in run.output, "the summary")
        tab.open(address(run))
        assert run.finish() == 1
    assert "<img src=x onerror=" in once_shown(tab, "own: Failed")
    assert (tab.page.title(), tab.page.locator("img").count()) == ("own: Failed", 0)


@pytest.mark.parametrize(("number", "state"), [(signal.SIGINT, "Interrupted"), (signal.SIGKILL, "No connection")])
def test_a_run_that_a_signal_has_ended_is_not_shown_as_running(tab, tmp_path, number, state):
    with live_run(with_trainer(tmp_path), tmp_path / "run", settings=holding(tmp_path, 1)) as run:
        tab.open(address(run))
        once_shown(tab, "own: Running")
        run.signal(number)
        text = once_shown(tab, f"own: {state}")
    assert "This page is not served any more" in text
    assert ("Continue: fedjob resume" in text) == (state == "Interrupted")


def test_several_runs_have_names_and_a_command_stays_selected(tab, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    runs = [stored_run(tmp_path / name, model={"name": name}).relative_to(tmp_path) for name in ("mlp", "softmax")]
    folder = RunFolder(runs[0])
    folder.continuation_file.parent.mkdir()
    folder.continuation_file.write_text("fedjob resume mlp")
    with closing(PageServer([RunFolder(run) for run in runs])) as server:
        tab.open(server.url)
        once_shown(tab, "softmax (model: softmax)")
        assert tab.page.inner_text("figcaption").split("\n") == ["accuracy", "mlp: 0.5", "softmax: 0.5"]
        tab.page.get_by_text("fedjob resume mlp").click()
        (runs[1] / "job.json").unlink()
        once_shown(tab, "softmax has no run")
        assert tab.page.evaluate(SELECTED) == "fedjob resume mlp"
