"""The commands and the Python API of a federation's coordinator, with a real hub."""

import json
import stat

import pytest

import fedjob
from tests.support.federations import Consortium, at_each, confirm
from tests.support.own_algorithm import NAME, SOURCE
from tests.support.own_code import write_files
from tests.support.repository import ROOT, blocks
from tests.support.runs import manifest, write_manifest

pytestmark = pytest.mark.slow
SITES = {"name": "sites", "external": {"federation": "heart"}}


@pytest.fixture
def heart(tmp_path, monkeypatch):
    with Consortium(tmp_path, "--host", "127.0.0.1") as consortium:
        monkeypatch.chdir(consortium.home)
        yield consortium


def test_serve_keeps_its_hub_and_options_and_invite_checks_first(heart):
    heart.command("federation", "invite", "heart", "north", "--out", "mail")  # while the hub starts
    file, federation, server = heart.home / "mail/north.invitation", fedjob.Federation("heart"), heart.server
    assert stat.S_IMODE(file.stat().st_mode) == 0o600
    (heart.home / "east.invitation").write_text("of another federation")
    for other, out in (("West", "."), ("south", "."), ("east", "."), ("west", file)):
        with pytest.raises(fedjob.FedjobError):
            federation.invite("south", other, out=out)
    with pytest.raises(fedjob.UsageError, match="has no site 'south'; it has north"):
        federation.remove("north", "south")
    assert "served by another process" in heart.command("federation", "serve", "heart", check=False).stderr
    assert "is not an address" in heart.command("federation", "serve", "lung", "--url", "lung", check=False).stderr
    assert not (heart.home / "federations/lung").exists()

    next(child for child in server.children() if child.net_connections()).kill()
    server.wait_until(lambda: "the hub runs again" in server.log(), "another hub")
    waiting = federation.submit(
        fedjob.Job(rounds=1, model="logistic", data="patients", evaluation={"modes": []}, client_groups=[SITES])
    )
    server.wait_until(lambda: heart.verdicts("job") == {"north": "NotJoined"}, "the announcement")
    with pytest.warns(fedjob.FedjobWarning, match="once lab has joined, .* have not started: job;"):
        federation.invite("lab")
    federation.remove("lab")
    server.kill()
    waiting.stop()
    server.arguments = server.arguments[:4]
    server.start()
    server.wait_until(lambda: "as before with --host=127.0.0.1" in server.log(), "the remembered options")
    assert waiting.state == "Interrupted"
    waiting.delete()
    assert not [job for job in heart.hub.view().jobs if job.state != "Failed"]
    shown = json.loads(heart.command("federation", "show", "heart", "-o", "json").stdout)
    assert (shown["url"], shown["catalogue"]["sites"]) == (heart.url, {"north": None})
    rotated = json.loads(heart.command("federation", "rotate", "heart", "-o", "json").stdout)
    assert rotated["authority"] != shown["authority"]
    heart.command("federation", "remove", "heart", "north")
    assert federation.sites() == []


def test_a_submitted_job_resumes_with_its_code_after_a_reboot_unless_it_was_stopped(heart):
    heart.join(["north"], "--code", "Ask", "--without-secure-aggregation")
    write_files(heart.home, {"tally.py": SOURCE, "tally_units.py": "UNIT = 1"})
    document = manifest(
        "tally",
        rounds=1,
        model={"name": "logistic"},
        strategy={"name": NAME},
        data={"name": "patients", "parameters": {"label": "ill"}},
        evaluation={"modes": []},
        clientGroups=[SITES],
    )
    file = write_manifest(heart.home, document)
    said = heart.command("submit", file, "--federation", "heart").stdout
    assert "tally.py, tally_units.py\nthese files go to the sites" in said
    assert "tally: runs/tally\n" in said
    stopped = fedjob.Federation("heart").submit(fedjob.Job.from_yaml(file).replace(name="other"))
    heart.server.wait_until(lambda: heart.verdicts("other") == {"north": "AwaitingApproval"}, "the site's answer")
    stopped.stop()
    assert [job.state for job in heart.hub.view().jobs] == ["Active", "Paused"]
    assert "north: AwaitingApproval" in heart.command("describe", "runs/tally").stdout

    heart.server.kill()
    write_files(heart.home, {"tally_units.py": "raise SystemExit"})
    for name in ("tally", "other"):
        at_each(heart.agents.values(), "approve", name)
    heart.server.start()
    heart.server.wait_until(lambda: "runs/tally: Complete" in heart.server.log(), "the end of the job")
    assert {round(float(tensor.max()), 4) for tensor in fedjob.open("runs/tally").model().values()} == {1.28}
    assert stopped.state == "Interrupted"
    with pytest.warns(fedjob.FedjobWarning) as caught:
        assert stopped.resume().digest == fedjob.open("runs/tally").digest
    assert "without your changes to tally_units.py" in str(caught[0].message)


def test_the_python_guide_and_a_label_give_the_results_of_the_files(heart):
    heart.join(["north", "south", "east"])
    confirm(heart.agents)
    (code,) = [block for block in blocks(ROOT / "docs/training/python.md", "python") if "Federation(" in block]
    exec(code, names := {})
    federation, files = names["heart"], [agent.file for agent in heart.agents.values()]
    assert "female, male" in federation.catalogue()._repr_html_()

    def of_files(**options):
        return fedjob.Job.from_tables(files, privacy={"secure_aggregation": {}}, **options).run()

    assert names["run"].digest == of_files(formula="ill ~ age + sex + strata(.site)").digest
    assert federation.job(label="ill").run().digest == of_files(label="ill").digest
    with pytest.warns(fedjob.FedjobWarning, match="north has joined, and its old key works until"):
        federation.invite("north")
