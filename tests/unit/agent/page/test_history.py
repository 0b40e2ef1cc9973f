"""The audit log in words."""

import pytest

from fedjob_agent._page.history import events
from fedjob_agent._state.audit import ROW_COUNT, Entry


@pytest.mark.parametrize(("columns", "listed"), [(["age", "ill"], {"age", "ill"}), (["age"], {"age", "Ill"})])
def test_the_outcome_is_listed_once_whatever_its_spelling(columns, listed):
    entry = Entry.model_construct(task="analyse", job_uid="one", sent_bytes=0, columns=columns, outcome="Ill")
    (job,) = events([entry, entry])
    assert job.columns == listed


@pytest.mark.parametrize("told", [{"examples": 46}, {"ready": {"examples": {"0": 46}}}])
@pytest.mark.parametrize("project", [None, "heart"])
def test_the_row_count_beside_a_masked_sum_is_listed_as_plain(told, project):
    masked = {"sent_bytes": 80, "privacy": {"masked": "Update"}}
    (job,) = events([Entry.model_construct(task="analyse", job_uid="one", told=told, project=project, **masked)])
    assert (job.masked_bytes, job.plain_contents) == (80, {"the number of rows in use"})


@pytest.mark.parametrize("told", [{"examples": 1}, {"ready": {"examples": {"0": 1}}}, {"examples": None}])
def test_the_placeholder_of_a_project_is_no_row_count(told):
    (job,) = events([Entry.model_construct(task="status", job_uid="one", told=told, project="heart")])
    assert not job.plain_contents


def test_a_seed_does_not_count_as_masked():
    seed = Entry.model_construct(task="reveal", job_uid="one", sent_bytes=32, privacy={"masked": "Update"})
    (job,) = events([seed])
    assert (job.masked_bytes, job.plain_bytes) == (0, 0)
    assert job.plain_contents == {"the sums' seeds, which open only the totals"}


def test_the_recorded_outputs_are_listed_once_and_nothing_is_inferred_beside_them():
    lines = [
        Entry.model_construct(task="analyse", job_uid="one", sent_bytes=0, outputs=outputs, told={"examples": 46})
        for outputs in (["counts", "a fit"], ["a fit", "quartiles"])
    ]
    (job,) = events(lines)
    assert (job.outputs, job.plain_contents) == (["counts", "a fit", "quartiles"], set())
    (job,) = events([*lines, Entry.model_construct(task="status", job_uid="one", outputs=[ROW_COUNT])])
    assert job.plain_contents == {ROW_COUNT}
