"""Researchers, projects and requests at a hub."""

import asyncio
import hashlib
import json
import shutil
from dataclasses import replace
from datetime import timedelta

import pytest

from fedjob_protocol._federation import project_api, routes
from fedjob_protocol._federation.project_api import ProjectView, RequestFailure, RequestList
from fedjob_protocol._federation.projects import Project
from fedjob_protocol._messages.client_api import ModelOrigin
from fedjob_protocol._privacy.identities import is_signed_by
from fedjob_protocol._registry import workloads
from fedjob_protocol._storage.job_folder import FolderError
from tests.released.releases import Release
from tests.unit.aggregator.federation.harness import Hub, answering, refused
from tests.unit.aggregator.federation.project_harness import SITES, STUDY, propose, queue, researcher, scope, stewards


@pytest.fixture
async def sites(hub):
    return await stewards(hub)


@pytest.fixture
async def ada(hub, sites):
    """The researcher of an approved project."""
    person = await researcher(hub, "ada")
    await propose(hub, sites)
    return person


async def start(hub, sites, request, uid="one", verdict="Approved", project="risk"):
    await hub.announce(scope(project), uid, request=request.id)
    for site in sites:
        await site.decide(verdict, uid)


async def complete(hub, request, uid="one", **fields):
    await hub.call("PUT", f"/v1/jobs/{uid}/files/report.json", b"the report")
    return await hub.announce(scope(), uid, request=request.id, state="Complete", **fields)


async def admitted(hub):
    return [job.uid for job in (await hub.view()).jobs if job.is_admitted]


async def test_a_site_gets_the_document_with_keys_and_merged_columns(hub, sites):
    ada = await researcher(hub, "ada")
    await sites[1].offer(columns={"sex": {"kind": "Category", "categories": ["MALE", "other"]}})
    await sites[2].offer(columns={"age": {"categories": ["0"]}})
    await propose(hub)
    document = await sites[0].call("GET", "/v1/site/projects/risk", kind=Project)
    assert document.digest == (await sites[0].project()).digest
    assert (document.sites, document.keys) == (SITES, {"ada": ada.key.public})
    assert [column.categories for column in document.declared] == [("no", "yes"), None, ("female", "male", "other")]


async def test_a_proposal_that_cannot_work_is_refused_with_its_field(hub, sites):
    await researcher(hub, "ada")
    await hub.call("POST", "/v1/researchers/bob/invitation")
    await sites[0].offer(columns={"stage": None, "weight": {"unit": "lb"}})
    before = hub.files()
    for change, message in [
        ({"columns": ["agee"]}, "columns: no site offers 'agee'.*did you mean 'age'"),
        ({"columns": ["age", "Age"]}, "columns: 'age' is listed twice"),
        ({"columns": ["stage"]}, "'stage' is not offered by north"),
        ({"columns": ["weight"]}, "has the units 'lb' at north, 'kg'"),
        ({"complete": ["weight"]}, "complete: 'weight' is not among the columns"),
        ({"subset": "sex == male"}, "subset: 'male' is not among the columns.*quotes"),
        ({"subset": "age >"}, "subset: "),
        ({"subset": "age + 1"}, "subset: age . 1 is not a condition"),
        ({"data": "visits"}, "data: north, south, east: 'visits' is not on offer, but patients"),
        ({"sites": ["north", "west"]}, "sites: west: not joined"),
        ({"researchers": ["bob"]}, "bob has not logged in"),
        ({"researchers": ["eve"]}, "invite heart --researcher eve"),
        ({"workloads": ["study"]}, "workloads: 'study'.*use studies or trees"),
        ({"workloads": ["finetuning"]}, "use studies or trees"),
        ({"until": "2001-01-01"}, "until: 2001-01-01 is in the past"),
        ({"purpose": " "}, "purpose: is empty"),
    ]:
        with refused(message):
            await propose(hub, **change)
    assert hub.files() == before


async def test_a_hub_without_the_code_of_tables_keeps_its_projects_and_refuses_proposals(hub, ada, monkeypatch):
    await propose(hub, derived={"old": "age > 70"}, analyses=[{"name": "main", "formula": "ill ~ old"}])
    stored = (await hub.call("GET", f"{routes.PROJECTS_PATH}/risk", kind=ProjectView)).project
    monkeypatch.setattr(workloads, "is_installed", lambda _: False)
    await hub.restart()
    assert (await hub.call("GET", f"{routes.PROJECTS_PATH}/risk", kind=ProjectView)).project == stored
    with refused("lacks the code for tables"):
        await propose(hub, name="other")


async def test_only_a_change_is_an_amendment_and_needs_approval_again(hub, sites, ada):
    (late,) = await stewards(hub, ["west"])
    assert (await propose(hub)).project.revision == 1
    earlier = await ada.ask()
    amended = await propose(hub, sites[:2], columns=["ill", "age", "weight"])
    assert (amended.project.revision, amended.project.sites) == (2, SITES)
    assert "was amended" in (await ada.view(earlier)).failure.message
    await sites[2].answer("AwaitingApproval")
    assert (await ada.ask()).waits_for == ("east: not approved yet (fedjob-client approve risk)",)
    empty = await queue(hub)
    assert not empty.requests
    polling = asyncio.create_task(queue(hub, f"?wait=60&seen={empty.tag}"))
    await sites[2].answer()
    assert [request.number for request in (await polling).requests] == [2]
    with refused("cannot change them"):
        await propose(hub, sites=[*SITES, "west"])
    assert not (await late.poll()).projects
    with refused("no project 'risk' was proposed to west"):
        await late.call("GET", "/v1/site/projects/risk")


async def test_a_request_survives_a_restart_at_each_step_and_its_report_outlives_the_job(hub, sites, ada):
    submission = await ada.submission()
    request = await ada.submit(submission)
    await hub.restart()
    assert [queued.analysis for queued in (await queue(hub)).requests] == [STUDY]
    await start(hub, sites, request)
    assert (await ada.view(request)).state == "Running"
    await hub.restart()
    signed = (await sites[0].job()).request
    assert is_signed_by(ada.key.public, signed.statement, signed.signature)
    assert (await ada.view(request)).waits_for == ("south, east: not connected",)
    await complete(hub, request)
    hub.advance(days=100)
    await hub.restart()
    assert not (await hub.view()).jobs
    assert await ada.get(f"risk/requests/{request.id}/files/report.json") == b"the report"
    assert (await ada.submit(submission)).state == "Complete"
    assert not (await queue(hub)).requests


async def test_a_researcher_gets_only_the_report_and_only_of_own_projects(hub, sites, ada):
    bob = await researcher(hub, "bob")
    await propose(hub, sites, name="other", researchers=["bob"])
    request = await ada.ask()
    await start(hub, sites, request)
    async with answering(lambda _: b"totals") as url:
        digest = f"sha256:{hashlib.sha256(b'totals').hexdigest()}"
        model = ModelOrigin(round=3, digest=digest, model_url=url, max_model_bytes=100)
        view = await complete(hub, request, model=model)
        if len(view.files) < 2:
            await complete(hub, request, model=model, seen=view.tag)
    assert await sites[0].file("model.safetensors") == b"totals"
    for file in ("model.safetensors", "request.json"):
        with refused("has no file"):
            await ada.get(f"risk/requests/{request.id}/files/{file}")
    for path in (
        "risk",
        "risk/requests",
        f"risk/requests/{request.id}",
        f"other/requests/{request.id}/files/report.json",
    ):
        with refused("not-found"):
            await bob.get(path)
    assert b"weight" not in await ada.get("risk")
    assert b"other" not in await ada.call("GET", "/v1/researcher/projects")


async def test_a_researcher_and_a_site_of_one_name_stay_apart(hub, sites, ada):
    namesake = await researcher(hub, "north", key="another")
    with refused("bad-token"):
        await namesake.keys()
    with refused("bad-token"):
        await sites[0].call("GET", "/v1/researcher/projects")
    with refused("method-not-allowed"):
        await ada.call("DELETE", "/v1/researcher/projects/risk")
    with refused("needs no invitation"):
        await researcher(hub, "coordinator")


async def test_a_wrong_request_is_refused_and_not_stored(hub, ada):
    first = await ada.ask()
    for change, message in [
        ({"researcher": "coordinator"}, "ada cannot ask in the name of coordinator"),
        ({"signed_at": hub.began - timedelta(days=1)}, "check your clock"),
        ({"id": first.id, "exception": "rare"}, "was used for another"),
        ({"analysis": STUDY | {"trainer": "own:Trainer"}}, "not valid .trainer"),
        ({"analysis": STUDY | {"table": {"label": "x" * 70_000}}}, "the limit is 65536"),
    ]:
        with refused(message):
            await ada.ask(**change)
    for signature in (None, "0" * 128):
        with refused("not signed by the key of ada"):
            await ada.submit((await ada.submission()).model_copy(update={"signature": signature}))
    assert len((await ada.get("risk/requests", RequestList)).requests) == 1


@pytest.mark.costly
async def test_open_and_recent_requests_are_limited(hub, ada):
    requests = [await ada.ask() for _ in range(project_api.MAX_OPEN_PER_RESEARCHER)]
    with refused("ada has 10 unfinished analyses"):
        await ada.ask()
    await ada.cancel(requests[0])
    for _ in range(project_api.MAX_REQUESTS_PER_MINUTE - len(requests)):
        await ada.cancel(await ada.ask())
    with refused("60 analyses within a minute"):
        await ada.ask()
    hub.advance(minutes=1)
    assert (await ada.ask()).number == 61


async def test_a_request_serves_only_the_one_job_that_was_signed(hub, sites, ada):
    request = await ada.ask()
    await start(hub, sites, request)
    with refused("the job one serves this request"):
        await hub.announce(scope(), "two", request=request.id)
    await hub.announce(scope(), "two", request=request.id, state="Failed")
    assert (await ada.view(request)).state == "Running"
    with refused("differs from the one that ada has signed"):
        await hub.announce(scope(rounds=4), request=request.id)
    assert (await ada.view(request)).state == "Failed"


@pytest.mark.costly
async def test_one_job_of_a_project_runs_and_an_exception_holds_up_none(hub, sites, ada):
    await propose(hub, sites, name="other")
    exception = await ada.ask(exception="a rare disease")
    first, second = await ada.ask(), await ada.ask()
    await start(hub, sites, exception, "exception", "AwaitingApproval")
    await start(hub, sites, first, "first")
    assert (await ada.view(second)).waits_for == ("ada: analysis 2 comes first",)
    await start(hub, sites, second, "second")
    await start(hub, sites, await ada.ask("other"), "apart", project="other")
    assert await admitted(hub) == ["first", "apart"]
    assert "busy with another analysis" in (await ada.view(second)).waits_for[0]
    await hub.restart()
    await start(hub, sites, exception, "exception")
    assert await admitted(hub) == ["first", "apart"]
    await complete(hub, first, "first")
    assert await admitted(hub) == ["exception", "apart"]


async def test_the_first_cause_of_a_failure_reaches_the_researcher(hub, sites, ada):
    request = await ada.ask()
    await start(hub, sites, request)
    waiting = asyncio.create_task(ada.view(request, f"?wait=60&seen={(await ada.view(request)).tag}"))
    failure = RequestFailure(reason="RefusedByProject", message="merge the levels")
    await hub.announce(scope(), request=request.id, state="Failed", failure=failure)
    assert (await waiting).failure == failure
    await hub.call("PUT", f"/v1/requests/{request.id}/failure", RequestFailure(reason="Late", message="late"))
    assert (await ada.view(request)).failure == failure


async def test_no_request_stays_open_for_ever(hub, sites, ada):
    unreported, abandoned = await ada.ask(), await ada.ask()
    await hub.announce(scope(), "one", request=unreported.id, state="Complete")
    await start(hub, sites, abandoned, "two")
    hub.advance(minutes=5)
    assert "report has not reached the hub" in (await ada.view(unreported)).failure.message
    assert "the program that runs it has stopped" in (await ada.view(abandoned)).waits_for[0]
    hub.advance(days=14)
    assert "within 14 days" in (await ada.view(abandoned)).failure.message


async def test_only_its_researcher_cancels_a_request_which_stops_its_job(hub, sites, ada):
    bob = await researcher(hub, "bob")
    await propose(hub, sites, researchers=["ada", "bob"])
    request = await ada.ask()
    await start(hub, sites, request)
    with refused("only ada"):
        await bob.cancel(request)
    await ada.cancel(request)
    assert await hub.verdicts() == ["Refused"] * 3
    assert (await hub.view()).jobs[0].cancellation == "ada has cancelled the analysis"
    await propose(hub)
    assert (await sites[0].project()).removed == ("bob",)


async def readable(person):
    """Return the numbers of the analyses that a researcher can list, and of those with a result."""
    requests = (await person.get("risk/requests", RequestList)).requests
    return [request.number for request in requests], [request.number for request in requests if request.files]


@pytest.mark.costly
async def test_a_barred_researcher_reads_nothing_that_ends_after_the_bar(hub, sites, ada):
    bob = await researcher(hub, "bob")
    await propose(hub, sites, researchers=["ada", "bob"])
    before = await bob.ask()
    await start(hub, sites, before)
    await complete(hub, before)
    own = await ada.ask()
    await sites[0].answer(barred=["ada"], missing={"age": 10})
    after = await bob.ask()
    await start(hub, sites, after, "two")
    await complete(hub, after, "two")

    async def assert_barred():
        assert await readable(ada) == ([1, 2], [1])
        assert await readable(bob) == ([1, 2, 3], [1, 3])
        for path in ("", "/files/report.json"):
            with refused("north: the site has barred ada"):
                await ada.get(f"risk/requests/{after.id}{path}")
        assert not any(site.missing for site in (await ada.get("risk", ProjectView)).sites)

    await assert_barred()
    assert "has barred ada" in (await ada.view(own)).failure.message
    await propose(hub, researchers=["ada", "bob"], purpose="Further risks")
    await assert_barred()
    await sites[0].answer("AwaitingApproval")  # an agent of 0.4.0 then names nobody
    await assert_barred()
    await sites[0].answer()
    assert await readable(ada) == ([1, 2, 3], [1, 3])


async def test_a_bar_that_an_earlier_release_has_stored_hides_all_results(hub, sites, ada):
    request = await ada.ask()
    await start(hub, sites, request)
    await complete(hub, request)
    await sites[0].answer(barred=["ada"])
    store = hub.server.state.store
    store.save_project(replace(store.projects["risk"], bars={}))
    store.save_request(replace(store.requests[request.id], barred_at_end=None))
    hub.server.state.folder.write(replace(hub.server.state.folder.read("heart"), format=1))
    await hub.restart()
    assert await readable(ada) == ([1], [])
    with refused("has no file"):
        await ada.get(f"risk/requests/{request.id}/files/report.json")


async def test_all_sites_hear_for_good_that_one_has_allowed_an_overlap(hub, sites, ada):
    await sites[1].answer(allows_overlap=True)
    await sites[1].answer()
    await propose(hub, purpose="Further risks")
    assert [(await site.project()).overlap_allowed_by for site in sites] == [("south",)] * 3


async def test_a_removed_researcher_is_out_until_the_sites_approve_them_again(hub, sites, ada):
    await start(hub, sites, await ada.ask())
    polling = await sites[0].waiting()
    await hub.call("DELETE", "/v1/researchers/ada")
    assert (await polling).projects[0].removed == ("ada",)
    assert not await admitted(hub)
    with refused("ada was removed"):
        await ada.get("risk")
    again = await researcher(hub, "ada")
    with refused("propose the project again"):
        await again.get("risk")
    assert (await propose(hub)).project.revision == 2
    assert not (await again.get("risk", ProjectView)).removed


@pytest.mark.costly
@pytest.mark.parametrize("is_early", [True, False])
async def test_an_ended_project_keeps_its_reports_and_takes_nothing_more(hub, sites, ada, is_early):
    await propose(hub, sites, until=hub.began.date())
    done, unfinished = await ada.ask(), await ada.ask()
    await start(hub, sites, done)
    await complete(hub, done)
    if is_early:
        await hub.call("DELETE", "/v1/projects/risk")
        assert (await sites[0].project()).is_ended
    else:
        hub.advance(days=1)
    assert "has ended" in (await ada.view(unfinished)).failure.message
    assert await ada.get(f"risk/requests/{done.id}/files/report.json")
    with refused("has ended"):
        await ada.ask()
    with refused("another name"):
        await propose(hub)


async def test_the_hub_signs_a_manifest_only_for_a_listed_coordinator_also_after_a_rotation(hub, sites, ada):
    with refused("coordinator is not a researcher of risk"):
        await hub.announce(scope())
    key = (await propose(hub, sites, researchers=["coordinator"])).project.keys["coordinator"]
    await hub.call("POST", routes.AUTHORITY_PATH)
    await hub.restart()
    await hub.announce(scope())
    signed = (await sites[0].job()).request
    assert is_signed_by(key, signed.statement, signed.signature)
    assert not (await queue(hub)).requests
    await hub.announce(scope(), state="Failed")
    assert (await sites[0].job()).request == signed
    assert (await hub.announce(scope())).sites[0].verdict == "Unanswered"
    assert (await sites[0].job()).request.id != signed.id


@pytest.mark.costly
@pytest.mark.parametrize("file", ["researchers.json", "projects/risk/project.json", "projects/risk/1/report.json"])
async def test_a_lost_file_is_named_at_the_start(hub, sites, ada, tmp_path, file):
    request = await ada.ask()
    await start(hub, sites, request)
    await complete(hub, request)
    copy = shutil.copytree(hub.folder, tmp_path / "copy")
    (copy / file).unlink()
    with pytest.raises(FolderError, match=f"{file.rpartition('/')[2]} is missing"):
        await Hub(copy).start()


async def test_the_folder_of_a_released_hub_opens_whole_and_takes_a_project(tmp_path):
    folder = shutil.copytree(Release("0.3.0").folder / "federation/hub/federations/heart", tmp_path / "heart")
    ((data, offered),) = json.loads((folder / "offers/north.json").read_bytes())["offer"]["data"].items()
    async with Hub(folder) as hub:
        view = await hub.view()
        assert [len(job.files) for job in view.jobs] == [3]
        proposed = await propose(hub, researchers=["coordinator"], data=data, columns=[offered["columns"][0]["name"]])
        assert [site.name for site in proposed.sites] == [site.name for site in view.sites if site.key]


@pytest.mark.costly
async def test_an_added_researcher_reads_nothing_until_all_sites_have_approved(hub, sites, ada):
    request = await ada.ask()
    await start(hub, sites, request)
    await complete(hub, request)
    report = f"risk/requests/{request.id}/files/report.json"
    bob = await researcher(hub, "bob")
    await propose(hub, researchers=["ada", "bob"])
    await propose(hub, sites[:2], researchers=["ada", "bob"], purpose="A second amendment")
    await hub.restart()
    for path in ("risk/requests", f"risk/requests/{request.id}", report):
        with refused("once all its sites have approved"):
            await bob.get(path)
    assert await ada.get(report) == b"the report"
    assert (await bob.ask()).state == "Waiting"
    await sites[2].answer()
    assert await bob.get(report) == b"the report"

    successor = await researcher(hub, "ada", key="another")
    await propose(hub, researchers=["ada", "bob"])
    with refused("once all its sites have approved"):
        await successor.get(report)


async def test_the_sample_is_settled_by_the_first_result(hub, sites, ada):
    await propose(hub, sites, complete=["ill", "age"])
    request = await ada.ask()
    await start(hub, sites, request)
    await complete(hub, request)
    with refused(r"complete: cannot change .* keep \[ill, age\]"):
        await propose(hub, complete=["ill"])
    with refused("subset: cannot change"):
        await propose(hub, complete=["ill", "age"], subset="age > 18")
    await propose(hub, complete=["age", "ill"])


async def test_a_proposal_names_the_invited_sites_that_it_waits_for(hub):
    await hub.invite("north")
    with refused("wait for north"):
        await propose(hub, researchers=["coordinator"])
