"""The checks of `fedjob doctor`, given a cluster's responses."""

import json
from datetime import timedelta

import pytest

from fedjob._cluster.doctor import images_of, operator_finding, unavailable_images
from tests.support.builders import EPOCH


def lease(age, holder="operator-1"):
    renewed = (EPOCH - timedelta(seconds=age)).isoformat()
    return {"metadata": {"namespace": "fedjob"}, "spec": {"holderIdentity": holder, "renewTime": renewed}}


@pytest.mark.parametrize(
    ("leases", "found", "is_wrong"),
    [
        ([], "none has ever run here", True),
        ([lease(5)], "operator-1 in fedjob", False),
        ([lease(500)], "none is running; jobs wait", True),
        ([lease(5, holder="")], "none is running; jobs wait", True),
    ],
)
def test_an_operator_runs_if_it_renews_its_lease(leases, found, is_wrong):
    finding = operator_finding(leases, EPOCH)
    assert (finding.found, bool(finding.remedy)) == (found, is_wrong)


def test_the_images_match_the_chart():
    jobs = {"client": {"image": "r/client:1"}, "aggregator": {"image": "r/aggregator:1"}, "template": {"a": "$$(B)"}}
    container = {"image": "r/operator:1", "args": ["--log-level=info", f"--jobs={json.dumps(jobs)}"]}
    operator = {"spec": {"template": {"spec": {"containers": [container]}}}}
    assert images_of(operator) == {"r/operator:1", "r/client:1", "r/aggregator:1"}


def test_an_image_is_missing_if_a_pod_waits_for_it():
    waiting = {"image": "r/client:2", "state": {"waiting": {"reason": "ImagePullBackOff"}}}
    running = {"image": "r/client:1", "state": {"running": {}}}
    assert unavailable_images({"status": {"containerStatuses": [running, waiting]}}) == ["r/client:2"]
    assert unavailable_images({"status": {}}) == []
