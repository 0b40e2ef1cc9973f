"""A release's hub and sites go on with their keys, results and history of rows, whichever of them are upgraded."""

import json

import pytest

from fedjob._manifest.reading import read_document
from fedjob_client._federation.invitation import read_invitation
from tests.released.federation import NAME, Federation
from tests.released.releases import SINCE_0_3, contents, kept, roughly
from tests.released.serving import SITES, started
from tests.released.surface import broken, keys
from tests.support.federations import DIRECT, write_patients
from tests.support.runs import PROGRAMS
from tests.support.waiting import wait_until

WITHOUT_PROJECTS = SINCE_0_3[:1]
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


@pytest.mark.matrix
@pytest.mark.parametrize(
    "old", ["", *(pytest.param(names, marks=pytest.mark.slow) for names in ("hub lake", "north south"))]
)
def test_a_further_study_needs_no_new_invitation_or_confirmation(release, folder, expected, old):
    (results,) = folder.glob("north/state/results/*")
    results_before = contents(results)
    audit = folder / "north/state/audit.jsonl"
    audit_before = audit.read_text()

    with Federation(folder, UPGRADED | {party: release.programs() for party in old.split()}) as federation:
        federation.serve()
        federation.output("hub", "federation", "remove", NAME, "hill")  # a job would wait for it to join
        for site in SITES:
            federation.join(site)
        federation.draft("second", "weight ~ age + sex")
        federation.output("hub", "run", "second.yaml")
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


@pytest.mark.parametrize("release", WITHOUT_PROJECTS, ids=str)
@pytest.mark.slow
def test_a_project_names_the_site_that_has_to_upgrade(release, folder):
    proposal = (
        "{name: risk, purpose: Risks, researchers: [coordinator], data: patients, columns: [age], until: 2099-01-01}"
    )
    (folder / "hub/project.yaml").write_text(proposal)
    with Federation(folder, UPGRADED | {"north": release.programs()}) as federation:
        federation.serve()
        for site in SITES:
            federation.join(site)
        federation.output("hub", "federation", "propose", NAME, "project.yaml")
        shown = federation.output("hub", "federation", "show", NAME)
    assert [site for site in SITES if f"{site} has to upgrade" in shown] == ["north"]


@pytest.mark.parametrize("release", WITHOUT_PROJECTS, ids=str)
@pytest.mark.slow
def test_a_site_that_lacks_a_studys_settings_refuses_and_is_named(release, folder):
    newer = {
        "models": [{"name": "short", "formula": "weight ~ age"}],
        "effect": "sex",
        "derived": [{"name": "older", "expression": "age >= 60"}],
    }
    with Federation(folder, UPGRADED | {"north": release.programs()}) as federation:
        federation.serve()
        federation.output("hub", "federation", "remove", NAME, "hill")
        for site in SITES:
            federation.join(site)
        federation.draft("plain", "weight ~ age + sex")

        def manifest(name, settings):
            document = read_document(folder / "hub/plain.yaml")
            document["metadata"]["name"] = name
            document["spec"]["strategy"]["parameters"] |= settings
            (folder / f"hub/{name}.yaml").write_text(json.dumps(document))
            return f"{name}.yaml"

        federation.output("hub", "run", manifest("labelled", {"labels": {"age": "Age"}}))  # sites get no labels
        assert federation.report_at("north", "labelled")["coefficients"]
        for name, value in newer.items():
            refusal = f"north: refused (strategy.parameters.{name}"
            command = (PROGRAMS / "fedjob", "run", manifest(name, {name: value}))
            with started(*command, cwd=folder / "hub", **DIRECT) as (_, said):  # the job waits for the upgrade
                wait_until(lambda refusal=refusal, said=said: refusal in said(), said)
                assert "may have to upgrade" in said()
