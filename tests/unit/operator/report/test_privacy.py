"""The privacy of a job in commands, the API, the page and the card, read from a stored run."""

import json
import shutil

import pytest

import fedjob
from fedjob._local.folder import RunFolder
from fedjob._page.data import JobPage
from fedjob_operator._report.privacy import epsilon_text, privacy_line
from tests.integration.steering import invoke
from tests.released.releases import Release
from tests.support.builders import a_job, digest_of

NOISE = {"unit": "Record", "noiseMultiplier": 2, "maxEpsilon": 4}
LINE = (
    "epsilon 3.601 of 4 at delta 1e-05 for each record, too little left for a round; secure aggregation with at least 3"
)


@pytest.fixture
def plain(tmp_path):
    folder = shutil.copytree(Release("0.1.0").folder / "stored/standbys", tmp_path / "run")
    job = json.loads((folder / "job.json").read_text())
    ended = {**job["status"]["conditions"][0], "type": "Complete", "status": "True"}
    job["status"] |= {"phase": "Complete", "conditions": [ended], "currentRound": None}
    (folder / "job.json").write_text(json.dumps(job))
    return folder


@pytest.fixture
def private(plain):
    """The same run, as a private job would have stored it."""
    job = json.loads((plain / "job.json").read_text())
    job["spec"]["privacy"] = {"secureAggregation": {}, "differential": NOISE}
    job["status"] |= {"reason": "PrivacyBudgetSpent", "privacy": {"epsilon": 3.6003, "isExhausted": True}}
    (plain / "job.json").write_text(json.dumps(job))
    for log in plain.glob("*/rounds.jsonl"):
        records = [json.loads(line) for line in log.read_text().splitlines()]
        for record in records[1:]:
            record |= {"spending": {"epsilon": 1.2001 * record["round"]}, "seal": digest_of(record["round"])}
            record["contributors"] = [each | {"metrics": {}, "epochs": []} for each in record["contributors"]]
        log.write_text("".join(json.dumps(record) + "\n" for record in records))
    return plain


def shown(folder, *command):
    done = invoke(*command, folder.name, cwd=folder.parent)
    assert done.exit_code == 0, done.stderr
    return done.stdout


def test_epsilon_is_never_rounded_down():
    assert [epsilon_text(value) for value in (0, 1e-9, 1.1, 3.9991, None)] == [
        "0.000",
        "0.001",
        "1.100",
        "4.000",
        "unknown",
    ]


def test_commands_show_it_and_a_spent_budget_is_a_success(private):
    described, watched, rounds = (shown(private, command) for command in ("describe", "watch", "rounds"))
    assert (f"privacy:  {LINE}" in described, "fedjob model pull" in described) == (True, True)
    assert (f"privacy: {LINE}" in watched, "epsilon 3.601/4" in watched) == (True, True)
    assert all(text in rounds for text in ("epsilon", "1.201", "2.401", digest_of(2)[7:19]))
    assert json.loads(shown(private, "describe", "-o", "json"))["privacy"]["maxEpsilon"] == 4
    assert "none is missing" in shown(private, "verify")


def test_the_api_the_card_and_the_page_have_it(private):
    run = fedjob.open(private).wait()
    found = run.privacy()
    assert (found.epsilon, found.max_epsilon, found.delta, found.unit) == (3.6003, 4, 1e-5, "Record")
    assert [row["epsilon"] for row in run.rounds()] == pytest.approx([1.2001, 2.4002, 3.6003])
    card = run.model().card["privacy"]
    assert (card["epsilon"], card["minParties"], card["seal"]) == (pytest.approx(3.6003), 3, digest_of(1))
    page = JobPage(RunFolder(private)).data("", 0)
    assert (page["privacy"].startswith(LINE), page["rounds"][2]["epsilon"]) == (True, "2.401")


@pytest.mark.parametrize("kind", ["html", "json", "csv"])
def test_the_report_has_it(private, kind):
    text = fedjob.open(private).report().to_text(kind)
    for words in ("totals only", "epsilon 3.601 (budget 4) at delta 1e-05", "does not cover", "before another round"):
        assert words in text


def test_a_plain_job_claims_nothing(plain):
    run = fedjob.open(plain)
    assert (str(run.privacy()), "privacy" in run.model().card, "privacy" in run.report().to_dict()) == (
        "none",
        False,
        False,
    )
    assert not {"privacy:", "epsilon", "seal"} & set((shown(plain, "describe") + shown(plain, "rounds")).split())


def test_the_line_does_not_claim_tls_for_ranks_on_several_nodes():
    job = a_job().clients(3, trainer="train.py", nodes=2).having(privacy={"secureAggregation": {}})
    assert privacy_line(job.build()).endswith("TLS between pods; no TLS between the ranks of a client")


def test_a_status_without_the_figure_does_not_read_as_zero():
    job = a_job().having(privacy={"differential": NOISE})
    assert privacy_line(job.build()) == "epsilon 0.000 of 4 at delta 1e-05 for each record; TLS between pods"
    assert privacy_line(job.committed(2).build()).startswith("epsilon unknown of 4")
