"""The status shows transfers, names those that stall or fail, and says what fewer bits would save."""

import pytest

from fedjob._results.progress import training_lines
from fedjob._results.utilization import utilization_lines
from fedjob_operator._api.status_models import ModelSize
from fedjob_operator._core.diagnostics.status_warnings import with_warnings
from fedjob_operator._core.diagnostics.transfers import given_up
from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol.aggregator_api import Cut, TransferView
from fedjob_protocol.wire import MAX_MESSAGE
from tests.support.builders import a_job, at, chain_digest, failure, record, seen
from tests.unit.operator.core.diagnostics.test_utilization import EQUAL, MASKED, after, seconds, timed
from tests.unit.operator.core.steps.test_progress import shown


def transfer(client, way, **fields):
    figures = {"done_bytes": 6_000_000, "total_bytes": 24_000_000, "bytes_per_second": 2_500_000, "retries": 0}
    return TransferView(client=client, way=way, **figures | fields)


@pytest.mark.parametrize("last_answer", [{"state": "Uploading"}, None])
def test_a_stalled_transfer_is_named_but_a_finished_download_is_not(last_answer):
    transfers = (
        transfer(0, "down", retries=1),
        transfer(1, "down", stalled_since=at(1)),
        transfer(2, "up", stalled_since=at(2), retries=7),
    )
    observed = seen().aggregator(committed=0).ready(0, 1, 2).round(1, transfers=transfers)
    job = shown([last_answer, {"state": "Fetching"}, {"state": "Training"}], observed=observed)
    assert training_lines(job)[:3] == [
        "client 2: uploading, 6.0 of 24.0 MB, no progress since 00:00:02 UTC, 7 retries",
        "client 0: fetching, 6.0 of 24.0 MB, 20.0 Mbit/s, 1 retry",
        "client 1: training on the CPU",
    ]
    assert job.status.message.count("no progress") == 1
    assert "client 2: its upload has made no progress since 2026-01-01T00:00:02Z, at 6.0 of 24.0" in job.status.message


def test_each_cause_has_its_clients_and_its_remedy():
    long = "the update could not be delivered; " * 20
    causes = [
        "PUT /updates/0: status 413",
        "status 502",
        "PUT /updates/2: status 413",
        f"{long}audit log cannot be written",
    ]
    failures = [failure(client, Reason.TRANSFER_FAILED, cause) for client, cause in enumerate(causes)]
    message = given_up(a_job().clients(4).accepted().build(), failures)
    assert "client 0, client 2: TransferFailed: PUT /updates/0: status 413. Raise the limit" in message
    assert "client 1: TransferFailed: status 502. Check the network" in message
    assert "audit log cannot be written. Ask the site" in message
    assert len(message) < MAX_MESSAGE


def test_waiting_for_a_slower_link_is_a_transfer():
    assert seconds(a_job(), timed({0: (5, 6), 1: (5, 6), 2: (7, 18)})) == {
        "Training": 17,
        "Transfers": 13 + 2 * 10,
        "SlowerClients": 2 * 2,
    }


def test_the_download_for_an_evaluation_is_a_transfer():
    committed = timed(EQUAL, opened=105, download_seconds=4)
    assert seconds(a_job().evaluated(), committed) == {"Training": 30, "Transfers": 12, "Evaluation": 3}


@pytest.mark.parametrize("close_reason", ["ClientsPerRound", "AllReported"])
def test_a_masked_upload_is_a_transfer(close_reason):
    committed = timed(EQUAL, tail=20, seal=chain_digest(0), close_reason=close_reason)
    slow = [each.model_copy(update={"transfer_seconds": 19}) for each in committed.contributors]
    times = seconds(a_job().having(privacy=MASKED), committed.model_copy(update={"contributors": slow}))
    assert (times["Transfers"], sum(times.values())) == (57, 90)


@pytest.mark.parametrize(
    ("settings", "figures"),
    [
        ({}, "about 100.0 MB in a round instead of 800.0 MB, and a round would take up to 70% less"),
        ({"privacy": MASKED}, "about 125.0 MB in a round instead of 1,200.0 MB"),
        ({"training": {"updateType": "Int8"}}, "about 100.0 MB in a round instead of 200.0 MB"),
        ({"training": {"updateType": "Int2"}}, None),
    ],
)
def test_describe_says_what_four_bits_would_save(settings, figures):
    job = a_job().having(**settings).with_status(model_size=ModelSize(bytes=1))
    lines = dict(utilization_lines(after(job, timed(dict.fromkeys(range(3), (2, 10)), model_bytes=400_000_000))))
    assert figures in lines["traffic"] if figures else "traffic" not in lines
    assert "traffic" not in dict(utilization_lines(after(job, timed(EQUAL, model_bytes=400_000_000))))


@pytest.mark.parametrize(
    ("update_type", "settings", "cut", "words"),
    [
        ("Int4", {}, Cut(tensor="w", share=0), None),
        ("Float16", {}, None, "with Float16; use Int8"),
        ("Int4", {"strategy": {"parameters": {"clipNorm": 1}}}, None, "clipNorm; only the downloads shrink"),
        ("Int4", {"strategy": {"name": "Scaffold"}}, None, "site code; remove it"),
    ],
)
def test_only_a_masked_job_without_shared_grids_is_warned(update_type, settings, cut, words):
    job = a_job().having(privacy=MASKED, training={"updateType": update_type}, **settings).accepted().build()
    warnings = {each.reason: each.message for each in with_warnings(job, (), record(1, 0, 1, 2, cut=cut))}
    assert words in warnings["UpdatesNotSmaller"] if words else "UpdatesNotSmaller" not in warnings


@pytest.mark.parametrize(("update_type", "advice"), [(None, "Send smaller updates"), ("Int4", "to Int4 already")])
def test_describe_advises_rounding_only_to_a_job_without_it(update_type, advice):
    job = a_job().having(training={"updateType": update_type})
    lines = dict(utilization_lines(after(job, timed(dict.fromkeys(range(3), (2, 10))))))
    assert advice in lines["idle"]


def test_a_cut_is_named_with_a_remedy_that_also_fits_eight_bits():
    job = a_job().having(training={"updateType": "Int8"}).accepted().build()
    assert with_warnings(job, (), record(2, 0, 1, 2, cut=Cut(tensor="w", share=0.1))) == ()
    (warning,) = with_warnings(job, (), record(2, 0, 1, 2, cut=Cut(tensor="w", share=0.99)))
    assert "the updates of w grew so suddenly that Int8 cut off 99%" in warning.message
    assert warning.message.endswith("start a job without spec.training.updateType")
