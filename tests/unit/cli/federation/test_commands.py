"""The coordinator's commands, as far as they need no hub."""

import json
from pathlib import Path
from unittest.mock import Mock

import pytest
from click.testing import CliRunner

from fedjob import UsageError
from fedjob.__main__ import cli
from fedjob._cli import federation
from fedjob._engine.submitted import SubmittedJobs, Ticket
from fedjob._engine.trial import trial_settings
from fedjob._federation import hub_process
from fedjob._federation.checks import CatalogueComparison
from fedjob._federation.folder import PARENT_VARIABLE, FederationFolder, find_folder
from fedjob._federation.hub import Hub
from fedjob._federation.invitations import write_invitations
from fedjob._federation.overview import changes, site_rows
from fedjob._page.federation import page_of
from fedjob._results.progress import notices
from fedjob_operator._api.status import FederatedJobStatus
from fedjob_protocol._federation.admin_api import FederationView
from fedjob_protocol._federation.catalogue import Catalogue
from fedjob_protocol._federation.names import MAX_SITES
from fedjob_protocol._runtime.system import IS_UNIX
from tests.support.runs import write_manifest
from tests.unit.cli.federation.test_catalogue import FORMULA, OFFERS, a_job, drafted, offer
from tests.unit.operator.core.federation.test_federation_decisions import federated, listed

KEY, DIGEST = f"ed25519:{'1' * 64}", f"sha256:{'1' * 64}"
VIEW = {"name": "heart", "id": KEY, "url": "https://localhost", "version": "1"}


@pytest.fixture(autouse=True)
def home(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv(PARENT_VARIABLE, raising=False)


def test_the_nearest_folder_is_found_unless_a_variable_names_another(tmp_path, monkeypatch):
    for parent in ("federations", "project/federations", "other"):
        (tmp_path / parent / "heart").mkdir(parents=True)
    assert find_folder("heart").path == tmp_path / "federations/heart"
    assert find_folder("heart", tmp_path / "project/jobs").path == tmp_path / "project/federations/heart"
    with pytest.raises(UsageError, match=r"no federation hart .* \(there is heart\)"):
        find_folder("hart")
    monkeypatch.setenv(PARENT_VARIABLE, "other")
    assert find_folder("heart").path == tmp_path / "other/heart"


@pytest.mark.parametrize(
    ("command", "message"),
    [
        ("run FILE --listen 127.0.0.1:0", "remove --listen"),
        ("server FILE --port 0", "start `fedjob federation serve heart`"),
        ("submit FILE --federation lung", "is for the federation heart, not lung"),
        ("partition FILE", "only the sites have the data 'patients'"),
        ("federation show ../heart", "cannot be the name of a federation"),
        ("init new.yaml --data patients --label ill", "need --federation"),
    ],
)
def test_a_wrong_command_is_refused_and_leaves_nothing(tmp_path, monkeypatch, command, message):
    monkeypatch.setattr("fedjob_protocol._runtime.forkserver.ForkServer.prepare", lambda _: None)
    monkeypatch.setattr("fedjob._cli.run.interrupt_on_signals", lambda: None)
    file = write_manifest(tmp_path, drafted(formula=FORMULA).document)
    done = CliRunner().invoke(cli, command.replace("FILE", file.name))
    assert (done.exit_code, [*tmp_path.iterdir()]) == (2, [file])
    assert message in done.output


def test_a_trial_says_that_the_data_are_at_the_sites():
    with pytest.raises(UsageError, match="only the sites have the data 'patients'"):
        trial_settings(federated().having(data={"name": "patients"}).build(), 0, Path(), "")


def test_texts_of_sites_stay_text(monkeypatch):
    text = "[red]a[/b]\x1b[2J\x9b\nnext:"
    site = {"name": "north", "state": "Connected", "version": text, "verdict": "Rejected", "message": text}
    job = {"tag": "1", "uid": "a", "name": "a", "announcedAt": "2020-01-01T00:00:00Z", "state": "Active"}
    view = VIEW | {"sites": [site], "jobs": [job | {"analysis": DIGEST, "keys": DIGEST, "sites": [site]}]}
    offer = {
        "trainers": [text],
        "data": {"patients": {"columns": [{"name": text, "unit": text, "categories": [text]}]}},
    }

    class Answers:
        def request(self, _method, path, _body):
            return json.dumps({"federation": "heart", "sites": {"north": offer}} if "catalogue" in path else view)

    monkeypatch.setattr(federation, "running_hub", lambda name, _: Hub(name, Answers()))
    output = CliRunner().invoke(cli, "federation show heart", color=True).output
    assert output.count("[red]a[/b] [2J  next:") == 6
    assert output.replace("\n", "").isprintable()


def test_joins_and_departures_get_a_line_each():
    def view(**states):
        sites = [{"name": name, "state": at, "key": None if at == "Invited" else KEY} for name, at in states.items()]
        return FederationView(**VIEW, sites=sites)

    before = view(a="Invited", b="Connected", c="Connected", d="Connected", e="Connected")
    now = view(a="Connected", b="Absent", c="Left", d="Connected")
    assert [*changes(before, now)] == ["a has joined", "b is not connected", "c has left", "e is removed"]


@pytest.mark.parametrize(
    ("phase", "reason", "news", "is_shown"),
    [
        ("AwaitingApproval", "AwaitingApproval", "north, south: no answer yet", True),
        ("Starting", "WaitingForClients", "north: a class has too few rows", True),
        ("Starting", "WaitingForClients", "north: was just registered", False),
    ],
)
def test_a_run_shows_whom_it_waits_for_but_not_each_registration(phase, reason, news, is_shown):
    before = FederatedJobStatus(phase=phase, reason=reason, federation={"name": "heart", "sites": [{"name": "north"}]})
    job = a_job().model_copy(update={"status": before.model_copy(update={"message": f"0 of 3; {news}"})})
    assert notices(job, before) == [f"{phase}: 0 of 3; {news}"] * is_shown


def test_a_site_whose_member_stops_is_named():
    job = listed(federated()).accepted().build()
    status = job.status.model_copy(update={"clients": job.status.clients.model_copy(update={"lost_indices": (2,)})})
    assert notices(job.model_copy(update={"status": status}), job.status) == ["east: not connected to the job"]


@pytest.mark.skipif(not IS_UNIX, reason="Windows shortens the log only at a start")
def test_the_log_of_a_running_hub_stays_short(tmp_path, monkeypatch):
    (folder := FederationFolder(tmp_path)).queue.mkdir(parents=True)
    monkeypatch.setattr(hub_process, "Program", lambda *_, **__: Mock(**{"process.poll.return_value": None}))
    monkeypatch.setattr(hub_process, "warn", (warnings := []).append)
    (hub := hub_process.HubProcess(folder, hub_process.HubOptions())).start()
    with folder.log_file.open("ab", buffering=0) as log:
        for text in (b"day time WARNING fedjob: first\n" + b"." * (5 << 20), last := b"day time ERROR fedjob: next\n"):
            log.write(text)
            hub.keep_running()
    assert folder.log_file.stat().st_size == len(last)
    assert b"first" in folder.log_file.with_name("hub.log.1").read_bytes()
    assert warnings == ["warning: first", "warning: next"]


@pytest.mark.parametrize("is_published", [None, True])
def test_a_submitted_job_keeps_its_ticket_until_the_hub_has_its_results(tmp_path, monkeypatch, is_published):
    known = {"name": "heart", "sites": [{"name": "north"}], "analysis": DIGEST, "isPublished": is_published}
    job = a_job().model_copy(update={"status": FederatedJobStatus(phase="Complete", federation=known)})
    monkeypatch.setattr(SubmittedJobs, "_run", lambda *_: job)
    monkeypatch.setattr("fedjob._engine.submitted.warn", (warnings := []).append)
    folder, ticket = FederationFolder(tmp_path), Ticket(folder=tmp_path, continuation="")
    ticket.save(file := folder.ticket_file("a"))
    SubmittedJobs(folder)._work(file, ticket, None)
    assert file.exists() == bool(warnings) == (not is_published)


def test_too_many_sites_are_refused_before_the_first_invitation(tmp_path):
    hub = Mock(view=lambda: FederationView(**VIEW, sites=[{"name": "north", "state": "Left"}]))
    with pytest.raises(UsageError, match="would have 1,001 sites"):
        next(write_invitations(hub, [f"site-{number}" for number in range(MAX_SITES)], tmp_path))
    assert not hub.mock_calls


def test_a_second_federation_below_the_first_is_announced(tmp_path, monkeypatch):
    warnings = []
    monkeypatch.setattr(hub_process, "warn", warnings.append)
    (tmp_path / "federations/heart").mkdir(parents=True)
    hub_process._chosen_folder("heart", "https://localhost:2")
    (tmp_path / "paper").mkdir()
    monkeypatch.chdir("paper")
    hub_process._chosen_folder("heart", None)
    assert not warnings
    hub_process._chosen_folder("heart", "https://localhost:2")
    assert f"a second federation heart in {tmp_path / 'paper'}" in warnings[0]


def test_the_coordinator_sees_which_data_are_unavailable():
    data = offer().data["patients"].model_copy(update={"is_unavailable": True, "rows": None})
    offers = OFFERS | {"north": offer().model_copy(update={"data": {"patients": data}})}
    view = FederationView(**VIEW, sites=[{"name": "north", "state": "Connected"}])
    catalogue = Catalogue(federation="heart", sites=offers)
    assert site_rows(view, catalogue)[0]["data"] == "patients (unavailable)"
    assert page_of(view, catalogue).count("unavailable") == 1
    assert CatalogueComparison(a_job(), offers).check()[0].startswith("north: the data 'patients' are unavailable")
