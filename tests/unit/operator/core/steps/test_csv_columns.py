"""The operator fixes the order of ``csv`` columns at the start, and tells it to the clients that need it."""

import pytest

from fedjob_operator._api.status_sites import ColumnsStatus
from fedjob_operator._core.state.actions import StartTask
from fedjob_protocol._tables.csv_columns import CsvColumns, hashed
from tests.support.builders import a_job, of_type, seen, settled

JOB = a_job().clients(3)


def file(names="ab", label="y", **fields):
    return CsvColumns(**{"count": len(names), "names": tuple(names), "label": label, "classes": 2, **fields})


def telling(there, *files):
    there = there.ready(0, 1, 2)
    infos = {key: info.model_copy(update={"columns": files[info.index]}) for key, info in there.observed.infos.items()}
    return there.with_observed(infos=infos)


def started(*files, job=JOB):
    return settled(job.accepted(), telling(seen().aggregator(), *files))[1].status


def test_the_first_header_gives_the_order():
    status = started(file("ba"), file("ab"), file([*map(hashed, "ab")]))
    assert (status.phase, status.columns.model.names, status.columns.warnings) == ("Running", ("b", "a"), ())


def test_a_file_without_a_header_gives_no_order_and_fails_the_job():
    status = started(file("", None, count=2), file("ba"), file("ba"))
    assert (status.phase, status.columns.model.names) == ("Failed", ("b", "a"))
    assert "has no column names" in status.message


@pytest.mark.parametrize(
    ("other", "message"),
    [
        (file("iab"), "only it has 'i'; list those to learn from in data.parameters.features"),
        (file([*map(hashed, "aib")]), "only it has feature 2"),
        (file(classes=3), "set data.parameters.classes to 3"),
        (file("ya", "b"), "in the place of the label; set data.parameters.label"),
    ],
)
def test_a_file_that_cannot_fit_fails_the_job_at_its_start(other, message):
    status = started(file(), file(), other)
    assert status.phase == "Failed"
    assert message in status.message


def test_a_job_that_can_do_without_the_client_only_warns():
    status = started(file(), file(), file("iab"), job=JOB.having(minClients=2).policy(minReports=2))
    assert status.phase != "Failed"
    assert "only it has 'i'" in status.columns.warnings[0]


@pytest.mark.parametrize("fixed", [ColumnsStatus(source="north", model=file()), None])
def test_released_clients_and_released_runs_get_no_order(fixed):
    there = telling(seen().aggregator(committed=0), file(), file("ba"), None).round(1)
    step = settled(JOB.in_round(1, 0, 1, 2).with_status(columns=fixed), there)[1]
    sent = [call.task.model_dump(exclude_none=True).get("columns", "absent") for call in of_type(step, StartTask)]
    assert sent == ["absent", tuple(map(hashed, "ab")) if fixed else "absent", "absent"]
