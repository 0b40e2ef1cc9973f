"""Neither crashes nor two jobs at once let two analyses pass that together would show the patient aged 51."""

import asyncio
import random

import pytest

from fedjob_client._policy.project_history import FILE
from fedjob_protocol._messages.party_api import RosterTask
from fedjob_protocol._privacy.secure_api import Purpose
from tests.unit.workloads.tables.project.sites import ROWS, SITES, SiteRefusalError

FIRST = "pressure ~ I(age > 50)"
SECOND = "pressure ~ I(age > 51)"


class KilledError(Exception):
    pass


async def run_until_commits(job, commits):
    """Kill the operator when so many sites have committed."""

    async def before_call(site, message):
        if isinstance(message, RosterTask) and message.sum.purpose is Purpose.SURVEY and site == SITES[commits]:
            del job.before_call
            raise KilledError

    job.before_call = before_call
    with pytest.raises(KilledError):
        await job.run()


async def assert_work_goes_on(sites):
    assert (await sites.verdict("pressure ~ age")).clearance
    assert len({sites.history(site).read().committed.digest for site in SITES}) == 1


@pytest.mark.costly
@pytest.mark.parametrize("commits", [0, 1, 2])
async def test_a_killed_analysis_counts_if_any_site_has_committed_it(sites, commits):
    killed = await sites.job(FIRST)
    await run_until_commits(killed, commits)
    assert bool((await sites.verdict(SECOND)).refusal) == (commits > 0)
    for site in SITES:
        await killed.restart(site)
    with pytest.raises(SiteRefusalError, match="another analysis has begun"):
        await killed.run()
    await assert_work_goes_on(sites)


@pytest.mark.costly
async def test_a_job_goes_on_after_all_programs_have_crashed_again_and_again(sites):
    job = await sites.job(FIRST)
    lifetime = 0
    calls = 0

    async def before_call(_site, _message):
        nonlocal calls
        calls += 1
        if calls > lifetime:
            raise KilledError

    job.before_call = before_call
    while job.survey is None:
        lifetime += 7
        calls = 0
        try:
            assert (await job.run()).clearance
        except KilledError:
            for site in SITES:
                await job.restart(site)
    assert job.survey.sites[0].summary.rows == sum(ROWS.values())
    assert {sites.history(site).read().committed.sequence for site in SITES} == {1}


@pytest.mark.costly
async def test_a_committed_job_repeats_its_sums_after_the_ledger_has_grown(sites):
    job = await sites.job(FIRST)
    verdict = await job.run()
    await assert_work_goes_on(sites)
    await job.restart("south")
    assert await job.run() == verdict
    assert {sites.history(site).read().committed.sequence for site in SITES} == {2}


@pytest.mark.slow_except("1", "3")
@pytest.mark.costly
@pytest.mark.parametrize("seed", range(1, 7))
async def test_of_two_analyses_at_once_at_most_one_sends_sums(sites, seed):
    schedule = random.Random(seed)
    jobs = [await sites.job(FIRST), await sites.job(SECOND)]
    jobs[1].members = dict(schedule.sample(list(jobs[1].members.items()), len(SITES)))
    running = asyncio.Lock()

    async def before_call(_site, _message):
        if schedule.random() < 0.6**seed:  # the other job makes the next calls
            running.release()
            await running.acquire()

    async def run(job):
        job.before_call = before_call
        async with running:
            await asyncio.sleep(0)  # the other job queues up
            try:
                return (await job.run()).refusal
            except SiteRefusalError as error:
                return str(error)

    refusals = [refusal for refusal in await asyncio.gather(*map(run, jobs)) if refusal]
    assert refusals
    assert all("run it again" in refusal or "age > 5" in refusal for refusal in refusals)
    await assert_work_goes_on(sites)


@pytest.mark.costly
@pytest.mark.parametrize(("content", "problem"), [("{}", "has lost a part"), ('{"comm', "is damaged")])
async def test_a_site_without_its_history_stops_the_project_until_that_is_restored(sites, content, problem):
    await sites.verdict(FIRST)
    file = sites.projects("east") / "risk" / FILE
    kept = file.read_bytes()
    file.write_text(content)
    with pytest.raises(SiteRefusalError, match=f"east: .* {problem}"):
        await sites.verdict(SECOND)
    file.write_bytes(kept)
    assert (await sites.verdict(SECOND)).refusal
