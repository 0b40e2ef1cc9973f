"""Joining, joining again, changing the key, and leaving."""

import io
import itertools
import json
from pathlib import Path

import pytest

from fedjob_protocol._federation import routes
from tests.integration.agent.rig import POLICY, Hub, Site
from tests.integration.members.test_member_proxy import proxy  # noqa: F401 - a fixture
from tests.support.federations import CLIENT, MARKER, Daemon, write_patients
from tests.support.tcp_ports import free_port


class Keyboard(io.StringIO):
    def isatty(self):
        return True


class Crash(BaseException):
    pass


def edit(file, **fields):
    file.write_text(json.dumps(json.loads(file.read_text()) | fields))
    return file


def test_only_a_random_number_leaves_before_consent(hub, tmp_path, monkeypatch):
    site, file = Site(hub, "north", None), write_patients(tmp_path / "patients.csv", 1)
    command = "join", hub.invite("north"), "--data", f"patients={file}", "--no-start"
    shown = site.run(*command, code=1)
    assert all(word in shown for word in ("weight", "no terminal", "--yes"))
    monkeypatch.setattr("sys.stdin", Keyboard("\ny\n"))
    assert "not agreed" in site.run(*command, code=1)
    assert {*hub.requests} == {routes.CHALLENGE_PATH}
    assert not site.policy.exists()

    site.run(*command)
    offer = hub.ask("GET", routes.CATALOGUE_PATH)["sites"]["north"]
    assert [column["name"] for column in offer["data"]["patients"]["columns"]] == ["age", "weight", "sex", "ill"]
    assert site.audit("catalogue")[0]["data"].keys() == {"patients"}
    assert MARKER not in json.dumps(offer)


def test_a_join_without_a_terminal_can_wait_for_consent_to_the_terms_that_were_shown(hub, tmp_path):
    site, file = Site(hub, "north", None), write_patients(tmp_path / "patients.csv", 1)
    command = "join", hub.invite("north"), "--data", f"patients={file}", "--await-consent", "--state-dir", site.state
    assert "nothing waits for consent" in site.run("consent", "--yes", code=1)
    site.folder.path.mkdir(exist_ok=True)
    (site.folder.path / "consent.json").write_text(json.dumps({"lines": ["other terms"], "question": "Join?"}))
    site.agent = hub.enter_context(Daemon(tmp_path, CLIENT, *command))
    site.logs("waits for your consent")
    shown = site.run("consent", code=1)
    assert all(word in shown for word in ("federation heart", "weight", "no terminal"))
    assert {*hub.requests} == {routes.CHALLENGE_PATH}
    assert not site.policy.exists()

    assert "north is a site of the federation heart" in site.run("consent", "--yes")
    assert "patients" in hub.ask("GET", routes.CATALOGUE_PATH)["sites"]["north"]["data"]
    site.logs("is connected").kill()
    site.agent = hub.enter_context(Daemon(site.state.parent, CLIENT, *command))
    assert "waits for your consent" not in site.logs("is connected").log()


def test_the_same_command_only_starts_and_other_options_are_refused(hub, tmp_path):
    site, invitation = Site(hub, "north", None), hub.invite("north")
    file, other = write_patients(tmp_path / "patients.csv", 1), write_patients(tmp_path / "other.csv", 2)
    settings = "statistics.minCell=7", "data.patients.offer.weight={unit: kg}", "data.patients.offer.sex=null"
    options = "--data", f"patients={file}", "--approval", "Policy", *(f"--set={each}" for each in settings)
    site.join(invitation, *options, "--threads", 2)
    before = site.key, site.policy.read_text()
    hub.daemon.kill()

    site.join(edit(invitation, expiresAt="2020-01-01T00:00:00Z"), *options)
    site.join("--set", "statistics.minRows=10")  # the default
    for option in (
        f"--data patients={other}",
        "--approval Ask",
        "--code Ask",
        "--without-secure-aggregation",
        "--set statistics.minCell=8",
        "--set data.patients.offer.age=null",
        "--set data.patients.offer=[age,ill]",
    ):
        assert f"does not agree with {option}" in site.join(invitation, *option.split(), code=1)
    assert (site.key, site.policy.read_text()) == before
    assert site.folder.enrolment().threads == 2


def test_invitations_that_do_not_fit_are_refused_with_the_reason(hub, tmp_path):
    (north,), late = hub.joined("north"), Site(hub, "late")
    assert "used" in late.join(tmp_path / "north.invitation", code=1)
    assert "has not joined" in late.join(code=1)
    assert "damaged" in north.join(edit(hub.invite("north"), secret="x" * 43), code=1)
    assert north.keys()["keys"] == {"north": north.key}

    hub.requests.clear()
    assert "expired on 2020-01-01" in late.join(edit(hub.invite("late"), expiresAt="2020-01-01T00:00:00Z"), code=1)
    assert "belongs to the site north" in north.join(hub.invite("late"), code=1)
    identity = north.folder.hub.model_dump()
    for other in ({"federation": "lung"}, {"id": north.key, "url": "http://127.0.0.1:1"}):
        assert "another folder" in north.join(edit(hub.invite("north"), hub=identity | other), code=1)
    assert "does not have the key" in late.join(edit(hub.invite("late"), hub=identity | {"key": north.key}), code=1)
    assert hub.requests == [routes.CHALLENGE_PATH]


def test_a_folder_keeps_its_key_and_a_mounted_policy_stays_as_it_is(hub, tmp_path):
    site, policy = Site(hub, "north", None), tmp_path / "mounted" / "site.yaml"
    policy.parent.mkdir()
    policy.write_text(POLICY)
    key, secret = site.key, (site.state / "party.key").read_text()
    site.join(hub.invite("north"), "--site", policy)
    assert hub.seen("north")["key"] == key
    assert ([*policy.parent.iterdir()], policy.read_text(), site.folder.policy_file) == ([policy], POLICY, policy)

    site.run("rotate")
    site.run("rotate")
    assert hub.seen("north")["key"] == site.key != key
    assert (site.state / "party.key.old").read_text() == secret


def test_nothing_is_sent_without_its_audit_line(hub):
    site = Site(hub, "north")
    (site.state / "audit.jsonl").mkdir()
    assert "audit.jsonl cannot be written" in site.join(hub.invite("north"), code=1)
    assert {*hub.requests} == {routes.CHALLENGE_PATH}


@pytest.mark.slow
def test_sudo_leaves_no_files_that_the_agent_cannot_read(hub, monkeypatch):
    (site,) = hub.joined("north")
    monkeypatch.setenv("SUDO_USER", "admin")
    monkeypatch.setattr("os.geteuid", lambda: site.state.stat().st_uid + 1)
    assert "sudo -u" in site.run("rotate", code=1)


def test_a_lost_answer_locks_no_site_out(hub):
    site = Site(hub, "north")
    hub.lost = {routes.JOIN_PATH}
    site.join(hub.invite("north"), code=1)
    hub.lost = {routes.KEY_PATH}
    site.join()
    first = site.key
    site.run("rotate", code=1)
    assert site.keys()["keys"]["north"] == site.key != first


@pytest.mark.slow
@pytest.mark.parametrize("change", ["join", "join again", "rotate"])
def test_a_crash_at_any_write_locks_no_site_out(hub, monkeypatch, change):
    def crashing(method, left):
        def call(path, *arguments, **options):
            if path.suffix != ".lock" and next(left) == 0:
                raise Crash
            return method(path, *arguments, **options)

        return call

    for nth in itertools.count():
        site = Site(hub, f"site-{nth}") if change == "join" else hub.joined(f"site-{nth}")[0]
        old = hub.seen(site.name).get("key") if change != "join" else None
        command = ["rotate"] if change == "rotate" else ["join", hub.invite(site.name), "--yes", "--no-start"]
        with monkeypatch.context() as patch:
            left = itertools.count(-nth)
            for name in ("replace", "unlink"):
                patch.setattr(Path, name, crashing(getattr(Path, name), left))
            try:
                site.run(*command)
                break
            except Crash:
                pass
        site.run(*command)
        assert site.keys()["keys"][site.name] == site.key != old
    assert nth >= 3


@pytest.mark.slow
def test_a_new_invitation_mends_a_lost_key_a_removal_and_a_new_hub(hub):
    (site,) = hub.joined("north")
    keys = {site.key}
    (site.state / "party.key").unlink()
    assert "new invitation" in site.join(code=1)
    site.join(hub.invite("north"))
    keys.add(site.key)

    hub.ask("DELETE", "/v1/sites/north")
    assert "does not accept this site any more" in site.run("keys", code=4)
    site.join(hub.invite("north"))
    keys.add(site.key)

    hub.daemon.kill()
    hub.start("set-up-anew")
    invitation = hub.invite("north")
    assert "hub has another key" in site.run("join", invitation, code=1)
    site.join(invitation)
    assert site.keys()["keys"] == {"north": site.key}
    assert len(keys | {site.key}) == 4


@pytest.mark.slow
def test_a_site_can_leave_while_the_hub_is_away(hub):
    (site,) = hub.joined("north")
    hub.daemon.kill()
    assert "the hub does not know it" in site.run("leave", "--yes", code=1)
    assert "has left" in site.join(code=4)
    hub.start()
    site.run("leave", "--yes")
    assert hub.seen("north")["state"] == "Left"


@pytest.mark.slow
def test_a_site_follows_a_hub_to_an_address_once_it_answers_there(hub):
    (site,), first = hub.joined("north"), hub.url
    for url, is_followed in ((f"http://127.0.0.1:{free_port()}", False), (hub.relay(), True)):
        hub.daemon.kill()
        hub.url = url
        hub.start()
        assert site.keys()["current"] is is_followed
        assert site.folder.hub.url == (url if is_followed else first)


@pytest.mark.slow
def test_a_site_behind_a_proxy_follows_the_hubs_new_authority(tmp_path, proxy, monkeypatch):  # noqa: F811
    monkeypatch.setenv("no_proxy", "")
    with Hub(tmp_path, f"https://localhost:{free_port()}", proxy.target) as hub:
        site, invitation = Site(hub, "north"), hub.invite("north")
        monkeypatch.setenv("https_proxy", f"http://me:wrong-sesame@127.0.0.1:{proxy.server_port}")
        refusal = site.join(invitation, code=1)
        assert "check user and password" in refusal
        assert "sesame" not in refusal
        monkeypatch.setenv("https_proxy", f"http://me:open%2Fsesame@127.0.0.1:{proxy.server_port}")
        site.join(invitation)
        authority = [hub.ask("POST", routes.AUTHORITY_PATH)["authority"] for _ in range(2)][-1]
        assert site.keys()["current"]
        assert site.folder.hub.authority == authority


@pytest.mark.parametrize("is_removed", [False, True])
def test_a_site_that_has_lost_its_folder_hears_that_its_history_is_gone(hub, is_removed):
    warning = "no history of used rows"
    site = Site(hub, "north")
    assert warning not in site.join(hub.invite("north"))
    assert warning not in site.join(hub.invite("north"))
    if is_removed:
        hub.ask("DELETE", "/v1/sites/north")
    assert warning in Site(hub, "new-disk").join(hub.invite("north"))
