"""Jobs share sites without deadlock or starvation."""

from dataclasses import replace
from random import Random

import pytest

from fedjob_aggregator._federation.admission import Demand, admit

SITES = "abcde"


def job(uid, sites, least=None, held=""):
    return Demand(uid=uid, min_sites=least or len(sites), approving=frozenset(sites), held=frozenset(held))


def step(jobs, limits, connected=frozenset(SITES)):
    """Admit jobs, and check what must always hold."""
    grants = admit(jobs, limits, connected)
    after = [replace(each, held=grants[each.uid].held) for each in jobs]
    for old, new in zip(jobs, after, strict=True):
        assert new.held <= old.approving & (old.held | connected)
        assert not new.held or len(new.held) >= new.min_sites
        assert new.held >= old.held or not old.held <= old.approving
    assert all(sum(site in each.held for each in after) <= most for site, most in limits.items())
    return after


def random_job(random, uid):
    sites = random.sample(SITES, random.randint(1, 5))
    return job(f"{uid:03}", sites, random.randint(1, len(sites)))


def disturbed(random, limits):
    """Return the jobs after random announcements, decisions, pauses, absences and restarts."""
    asked = {each.uid: each for each in (random_job(random, uid) for uid in range(7))}
    active = {}
    for _ in range(40):
        chosen = random.choice([*asked.values()])
        before = active.pop(chosen.uid, chosen)
        if random.random() < 0.8:
            approving = frozenset(site for site in sorted(chosen.approving) if random.random() < 0.8)
            active[chosen.uid] = replace(before, approving=approving)
        connected = set(random.sample(SITES, random.choice([0, 3, 4, 5, 5])))  # nobody, after a restart
        active = {each.uid: each for each in step([active[uid] for uid in sorted(active)], limits, connected)}
    return [replace(each, held=active.get(uid, each).held) for uid, each in asked.items()]


@pytest.mark.costly
def test_every_job_ends_although_new_ones_keep_coming():
    for seed in range(60):
        random = Random(seed)
        limits = {site: random.choice([1, 1, 2]) for site in SITES[:4]}
        jobs = disturbed(random, limits)
        first, ends = {each.uid for each in jobs}, {}
        for now in range(3 * (len(first) + 2)):  # each job takes up to three steps
            jobs = step([*jobs, random_job(random, 100 + now)], limits)
            assert any(each.held for each in jobs), seed
            ends = {each.uid: now + random.randrange(3) for each in jobs if each.held} | ends
            jobs = [each for each in jobs if ends.get(each.uid) != now]
        assert first.isdisjoint(each.uid for each in jobs), seed


def places(*jobs, connected=SITES):
    return ["".join(sorted(each.held)) for each in step(jobs, dict.fromkeys(SITES, 1), set(connected))]


def test_a_job_reserves_sites_only_while_it_waits_for_other_jobs():
    assert places(job("1", "a", held="a"), job("2", "ab"), job("3", "b"), job("4", "c")) == ["a", "", "", "c"]
    assert places(job("1", "a", 2), job("2", "ab"), job("3", "a"), connected="a") == ["", "", "a"]


def test_a_running_job_takes_a_reserved_site_only_if_it_cannot_end_without():
    jobs = job("1", "ac"), job("2", "abc", 2, held="ab")
    assert places(*jobs) == ["", "ab"]
    assert places(*jobs, connected="ac") == ["", "abc"]
