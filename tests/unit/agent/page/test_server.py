"""The steward's page takes only its own forms, and approves only what it has shown."""

import logging
import os
import re
import socket
from urllib.parse import urlsplit

import pytest
import requests

from fedjob_agent._page.running import page_url, serving_steward
from fedjob_agent._policy.member_wait import MemberWait, store_wait
from fedjob_client.errors import SettingsError
from tests.unit.agent.approval.hospital import SECURE, a_study
from tests.unit.agent.projects.site import NAME, a_project

PROJECT = f"project?id={NAME}"


def get(url, **headers):
    return requests.get(url, headers=headers, timeout=120)


def post(url, headers=None, **form):
    headers = {"Origin": f"http://{urlsplit(url).netloc}"} | (headers or {})
    return requests.post(url, form, headers=headers, timeout=120)


def version(url):
    return re.search(r'name="version" value="(.*?)"', get(url).text)[1]


def test_a_form_needs_token_host_and_origin(site, url):
    site.propose()
    project = url + PROJECT
    rebound = f"other.invalid:{urlsplit(url).port}"
    assert post(f"{url[:-2]}/{PROJECT}", action="reject").status_code == 404
    assert post(project, {"Host": rebound, "Origin": f"http://{rebound}"}, action="reject").status_code == 404
    for origin in (None, "null", "http://127.0.0.1:1"):
        assert post(project, {"Origin": origin}, action="reject").status_code == 403
    get(f"{project}&action=reject")
    assert site.verdict() == "AwaitingApproval"
    post(project, action="reject", reason="no vote")
    assert site.verdict() == "Rejected: no vote"


def test_a_form_that_is_cut_off_or_too_long_changes_nothing(site, url):
    site.propose()
    parts = urlsplit(url)
    head = f"POST {parts.path}{PROJECT} HTTP/1.1\r\nHost: {parts.netloc}\r\nOrigin: http://{parts.netloc}\r\n"
    for length, problem in ((20, b"not arrived whole"), (70_000, b"at most"), (-1, b"at most")):
        with socket.create_connection((parts.hostname, parts.port)) as link, link.makefile("rb") as answer:
            link.sendall(f"{head}Content-Length: {length}\r\n\r\naction=reject".encode())
            link.shutdown(socket.SHUT_WR)
            assert problem in answer.read()
    assert site.verdict() == "AwaitingApproval"


def test_an_old_tab_neither_approves_a_changed_project_nor_ends_an_approved_one(site, url):
    site.propose()
    project = url + PROJECT
    old = version(project)
    site.propose(a_project(researchers=("eve",), revision=2))
    new = version(project)
    assert "nothing was approved" in post(project, action="approve", version=old).text
    assert site.verdict() == "AwaitingApproval"
    assert "You have approved this project." in post(project, action="approve", version=new).text
    assert "tick its box" in post(project, action="reject").text
    assert site.verdict() == "Approved"


@pytest.mark.slow
def test_a_single_job_is_tried_outside_the_agent_and_approved(site, url):
    site.announce(a_study("ill ~ age", privacy=SECURE))
    job = f"{url}job?id={site.notice.uid}"
    environment = dict(os.environ)
    assert "needs your approval" in get(url).text
    assert "A trial on this site" in post(job, action="approve", version=version(job)).text
    assert site.answer() == "Approved"
    assert dict(os.environ) == environment


def test_a_wrong_address_is_explained_and_reaches_no_other_file(site, url):
    site.announce(a_study("ill ~ age"))
    outside = f"file?id={site.notice.uid}&name=../../site.yaml"
    for path in (
        "job",
        "job?id=../..",
        "project",
        "project?id=../x",
        "project?id=other",
        "report?id=1",
        "x/y",
        outside,
    ):
        answer = get(url + path)
        assert answer.status_code in {404, 409}, path
        assert "There is a problem" in answer.text


def test_the_log_adds_up_a_job_and_admits_what_it_cannot_read(site, url):
    job = {"job": "risk", "job_uid": "1", "project": NAME, "researcher": "ada"}
    for _ in range(250):
        site.folder.audit("analyse", **job, sent_bytes=2, privacy={"masked": "Update"}, outputs=["effect of <b>"])
    with (site.path / "audit.jsonl").open("ab") as log:
        log.write(b'{"at": "\xff')
    site.folder.audit("federation", told={"event": "rotate"})
    site.folder.audit("evaluate", **job, sent_bytes=7)
    page = get(f"{url}log").text
    for text in ("251 messages", "500 Bytes masked", "7 Bytes not masked", "ada", "are not shown: 1"):
        assert text in page
    assert page.count("<li>effect of &lt;b&gt;</li>") == 1
    assert page.index("251 messages") < page.index("Replaced this site")
    assert "before=51" in get(f"{url}log?id=1").text
    assert get(f"{url}log?id=1&before=51").text.count("Sums for the analysis") == 51


def test_the_address_is_private_and_lasts_until_its_port_is_taken(site, caplog):
    def served():
        with serving_steward(site.folder):
            return urlsplit(page_url(site.folder))

    caplog.set_level(logging.INFO)
    first = served()
    assert served() == first
    assert (site.folder.path / "page.json").stat().st_mode & 0o077 == 0
    with pytest.raises(SettingsError, match="no agent serves"):
        page_url(site.folder)
    with socket.create_server(("127.0.0.1", first.port)):
        assert served().path != first.path
    assert first.path not in caplog.text


@pytest.mark.slow
def test_a_standing_approval_is_given_listed_and_revoked(site, url):
    site.announce(a_study("ill ~ age", privacy=SECURE))
    job = f"{url}job?id={site.notice.uid}"
    form = {"action": "stand", "version": version(job), "until": "2999-01-31", "runs": "4", "understood": "on"}
    assert "nothing was approved" in post(job, **form | {"version": "old"}).text
    assert "tick its box" in post(job, **form | {"understood": ""}).text
    assert site.answer() == "AwaitingApproval"
    assert "at most 4 runs from now on" in post(job, **form).text
    assert site.answer() == "Approved"

    store_wait(site.mandate.folder, MemberWait(cause="Image", detail="<b>no such tag"))
    overview = get(url).text
    assert "waits for its image: &lt;b&gt;no such tag" in overview
    name = re.search(r'name="approval" value="(.*?)"', overview)[1]
    assert "You have revoked" in post(url, action="revoke", approval=name).text
    assert site.answer() == "AwaitingApproval: its standing approval was revoked"
