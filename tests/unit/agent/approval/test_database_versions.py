"""A data set's version, on which its offer and the retry of a refused job depend, follows an SQLite file's log."""

import sqlite3
from contextlib import closing
from dataclasses import replace

import pytest

from fedjob_agent._member.refusal_reporter import RefusalReporter
from fedjob_agent._offer.snapshot import take_snapshot
from fedjob_agent._policy.data_files import data_version
from fedjob_agent._policy.policy_file import read_site
from fedjob_agent._running import loop
from fedjob_client.errors import RefusedError
from tests.unit.agent.approval.hospital import COLUMNS, an_analysis


@pytest.fixture
def registry(tmp_path):
    """The connection of the program that owns the database. The policy reaches the file through a link."""
    (tmp_path / "lab").mkdir()
    (tmp_path / "link.db").symlink_to("lab/results.db")
    with closing(sqlite3.connect(tmp_path / "lab/results.db", isolation_level=None)) as connection:
        connection.executescript("PRAGMA journal_mode=WAL; PRAGMA synchronous=OFF; CREATE TABLE results(age, marker)")
        add_rows(connection, 100)
        yield connection


@pytest.fixture
def policy(registry, tmp_path):
    entry = "{name: table, path: link.db, query: 'SELECT age, marker FROM results'}"
    (tmp_path / "site.yaml").write_text(f"approval: Ask\nstatistics: {{}}\ndata:\n  lab: {entry}\n")
    return read_site(tmp_path / "site.yaml")


def add_rows(connection, count):
    for number in range(count):
        connection.execute("INSERT INTO results VALUES (?, ?)", (30 + number % 47, number % 31 / 4))


async def test_the_offer_follows_a_commit_to_the_log(registry, policy, tmp_path, monkeypatch):
    monkeypatch.setattr(loop, "DATA_SECONDS", 0)
    before = take_snapshot(policy, tmp_path / "state")
    assert not await loop._is_outdated(before, policy)

    add_rows(registry, 100)

    assert await loop._is_outdated(before, policy)
    assert [each.offer.data["lab"].rows for each in (before, take_snapshot(policy, tmp_path / "state"))] == [100, 200]


@pytest.mark.parametrize("is_open", [True, False])
def test_the_sites_own_reading_changes_no_version(registry, policy, tmp_path, is_open):
    if not is_open:
        registry.close()
    before = data_version(policy, "lab")
    assert take_snapshot(policy, tmp_path / "state").offer.data["lab"].rows == 100
    assert data_version(policy, "lab") == before


async def test_a_database_that_never_rests_is_still_counted_daily(registry, policy, tmp_path, monkeypatch):
    async def commit(_seconds):
        add_rows(registry, 1)

    snapshot = take_snapshot(policy, tmp_path / "state")
    add_rows(registry, 1)
    monkeypatch.setattr(loop.asyncio, "sleep", commit)
    assert not await loop._is_outdated(snapshot, policy)
    assert await loop._is_outdated(replace(snapshot, expires_at=0), policy)


def test_a_refused_job_is_tried_again_after_a_commit_to_the_log(registry, site, tmp_path):
    site.edit(entry={"offer": COLUMNS, "path": str(tmp_path / "link.db"), "query": "SELECT * FROM results"})
    site.announce(an_analysis())
    site.approve()
    RefusalReporter(site.mandate, site.policy).job_refused(RefusedError("statistics.minRows: few"), "too few rows")
    assert site.answer() == "Refused: too few rows"

    add_rows(registry, 1)

    assert site.answer() == "Approved"
