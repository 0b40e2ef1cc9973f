"""A grid that has cut the updates is named in the status."""

from fedjob_operator._core.diagnostics.round_warnings import round_warnings
from fedjob_protocol.aggregator_api import Cut
from tests.support.builders import a_job, record

JOB = a_job().having(training={"updateType": "Int2"}).build()


def warnings_after(share):
    return dict(round_warnings(JOB, record(3, 0, 1, cut=Cut(tensor="head.weight", share=share))))


def test_a_large_cut_is_named_with_its_round_and_tensor():
    message = warnings_after(0.93)["UpdatesCut"]
    assert "in round 3, the updates of head.weight grew so suddenly that Int2 cut off 93%" in message


def test_the_cut_of_ordinary_updates_is_no_warning():
    assert warnings_after(0.25) == {}
