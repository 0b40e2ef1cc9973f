"""A release's hub and sites go on with their keys, results and history of rows."""

import json

import pytest

from fedjob_agent._joining.invitation import read_invitation
from fedjob_protocol._codes.routes import PROTOCOL_VERSION, __version__
from tests.released.federation import NAME, Federation
from tests.released.releases import LAST_OF_FORMAT_1, LATEST, SINCE_0_3, SINCE_0_6, contents, kept, roughly
from tests.released.serving import SITES, started
from tests.released.surface import broken, keys
from tests.support.federations import DIRECT, write_patients
from tests.support.runs import PROGRAMS
from tests.support.waiting import wait_until

UPGRADED = dict.fromkeys(["hub", *SITES, "hill"], PROGRAMS)


@pytest.fixture(params=SINCE_0_3, ids=str)
def release(request):
    return request.param


@pytest.fixture
def folder(release, tmp_path):
    return release.restore(tmp_path / "federation", "federation")


@pytest.fixture
def expected(release):
    return release.read("federation/expected.json")


def test_a_site_lists_its_job_with_the_results(folder, expected):
    federation = Federation(folder, UPGRADED)
    (job,) = federation.ask("north", "jobs")
    (recorded,) = expected["jobs"]
    assert kept(job, recorded) == recorded | {"results": recorded["results"].replace("/recorded", str(folder))}


def test_the_history_allows_the_same_rows_but_not_one_fewer(folder):
    federation = Federation(folder, UPGRADED)
    check = ("check", "../hub/first.yaml", "--site=state/site.yaml")
    federation.output("north", *check)

    file = folder / "north/patients.csv"
    file.write_text("".join(file.read_text().splitlines(keepends=True)[:-1]))
    refused = federation.call("north", *check)

    assert refused.returncode != 0
    assert "allowSimilarRows" in refused.stdout + refused.stderr


@pytest.mark.slow_except("0.3.0", "0.6.0")
def test_a_further_study_needs_no_new_invitation_or_confirmation(folder, expected):
    (results,) = folder.glob("north/state/results/*")
    results_before = contents(results)
    audit = folder / "north/state/audit.jsonl"
    audit_before = audit.read_text()

    with Federation(folder, UPGRADED) as federation:
        federation.serve()
        federation.output("hub", "federation", "remove", NAME, "hill")  # a job would wait for it to join
        for site in SITES:
            federation.join(site)
        federation.draft("second", "weight ~ age + sex")
        federation.with_stewards(SITES, lambda: federation.output("hub", "run", "second.yaml"))
        report = federation.report_at("north", "second")
        overview = federation.ask("hub", "federation", "show", NAME)
        assert federation.ask("north", "keys")["code"] == expected["keys"]["code"]

    coefficients = expected["report"]["coefficients"]
    assert kept(report["coefficients"], coefficients) == roughly(coefficients)
    assert overview["id"] == expected["overview"]["id"]
    lasting_keys = [key for key in keys(expected["overview"], "") if not key.endswith(("invitedUntil", ".hill"))]
    assert broken(lasting_keys, keys(overview, "")) == []
    assert contents(results) == results_before
    assert audit.read_text().startswith(audit_before)


@pytest.mark.parametrize("release", SINCE_0_6, ids=str)
def test_a_standing_approval_covers_the_same_job_again(folder):
    with Federation(folder, UPGRADED) as federation:
        federation.serve()
        federation.output("hub", "federation", "remove", NAME, "hill")
        for site in SITES:
            federation.join(site)
        again = ("run", "first.yaml", "--set=metadata.name=again")
        federation.with_stewards(SITES, lambda: federation.output("hub", *again))
    assert {site for site, _ in federation.approved} == set(SITES) - {"lake"}


def test_an_invitation_is_read_whole(folder):
    file = folder / "hub/hill.invitation"
    recorded = json.loads(file.read_bytes())
    assert kept(read_invitation(file).model_dump(mode="json", by_alias=True), recorded) == recorded


@pytest.mark.slow
def test_an_invitation_from_before_the_upgrade_admits_its_site(release, folder):
    """The recorded one expires, so the release writes another."""
    with Federation(folder, {"hub": release.programs()}) as federation:
        federation.serve()
        federation.output("hub", "federation", "invite", NAME, "hill", "--out=.")
    write_patients(folder / "hill/patients.csv", seed=9)
    with Federation(folder, UPGRADED) as federation:
        federation.serve()
        federation.join("hill", "../hub/hill.invitation", "--data=patients=patients.csv", "--yes")
        assert federation.ask("hill", "keys")["sites"] == [*SITES, "hill"]


@pytest.mark.slow
@pytest.mark.parametrize(("release", "protocol"), [(LAST_OF_FORMAT_1, 1), (LATEST, 2)], ids=str)
def test_an_agent_that_is_not_upgraded_is_refused_and_named(release, protocol, folder):
    today = f"fedjob {__version__} (protocol {PROTOCOL_VERSION})"
    refusal = f"fedjob {release} (protocol {protocol}) cannot work with {today}"
    with Federation(folder, UPGRADED) as federation:
        federation.serve()
        federation.join("south")
        federation.join("lake")
        old = (release.programs() / "fedjob-client", "join", "--state-dir=state")
        with started(*old, cwd=folder / "north", **DIRECT) as (_, said):
            wait_until(lambda: f"cannot work with fedjob {__version__}" in said(), said)
            assert f"ask north to upgrade: {refusal}" in federation.output("hub", "federation", "show", NAME)
        federation.join("north")
        assert "to upgrade" not in federation.output("hub", "federation", "show", NAME)
