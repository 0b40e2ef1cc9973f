"""`fedjob describe`, `fedjob watch` and the page each report a job's problem and the next step.

Failures that need a real node are in ``tests/e2e/test_reasons.py``.
"""

import json
import re
from typing import NamedTuple

import requests

from tests.api.test_operator_reasons import in_template
from tests.support.cluster.jobs import Document, a_job, a_steered_job, hold
from tests.support.waiting import wait_until


class Failure(NamedTuple):
    """A broken job and its expected diagnosis."""

    job: Document
    cause: str
    remedy: str


def failures(folder) -> list[Failure]:
    volume = {"name": "d", "persistentVolumeClaim": {"claimName": "records"}}
    soon = {"roundPolicy": {"deadlineSeconds": 2, "maxAttempts": 1}}
    training = {"epochs": 1, "batchSize": 50, "learningRate": 1e6}
    return [
        Failure(
            a_job("image", group={"image": "missing/client:1"}), "missing/client:1", "Correct the name of the image"
        ),
        Failure(a_job("gpu", group={"gpus": 1}), "Insufficient nvidia.com/gpu", "Wait for a free GPU"),
        Failure(
            a_job("claim", group=in_template(volumes=[volume])), '"records" not found', "Correct the name of the claim"
        ),
        Failure(a_job("large", rounds=20, training=training), "use a smaller learning rate", "learningRate"),
        Failure(a_steered_job("late", folder, **soon), "client 1: DeadlineExceeded", "failed clients"),
        Failure(
            a_steered_job("hung", folder),
            r"1 reported, waiting for client 1.*; \d+ s so far",
            "fedjob logs hung -n .* --role client --index 1",
        ),
    ]


def test_every_view_shows_the_cause_and_the_next_step(cluster, home, call, folder):
    hold(folder, "1-1")
    prepared = failures(folder)
    for failure in prepared:
        cluster.submit(home, failure.job)
    names = [failure.job["metadata"]["name"] for failure in prepared]
    with call.started("open", *names, "-n", home, "--no-browser") as page:
        url = page.readline().split()[0]
        for number, (name, failure) in enumerate(zip(names, prepared, strict=True)):

            def explained(found: Document, wanted: Failure = failure) -> bool:
                return bool(re.search(wanted.cause, found["cause"]) and re.search(wanted.remedy, found["remedy"]))

            def described(name: str = name) -> Document:
                return json.loads(call("describe", name, "-n", home, "-o", "json").stdout)

            wait_until(lambda: explained(described()), lambda name=name: f"an explanation of {name}: {described()}")
            shown = requests.get(f"{url}jobs/{number}", timeout=60).json()
            assert "error" not in shown, shown
            assert explained(shown), shown
            with call.started("watch", name, "-n", home) as watched:
                assert any(re.search(failure.cause, line) for line in watched), name


def test_refusals_in_the_api_servers_words_lead_to_their_repair(cluster, home, call):
    repairs = {
        "Create the PriorityClass absent": {"priorityClassName": "absent"},
        "Create the RuntimeClass absent": {"runtimeClassName": "absent"},
        "give the container fetch": {"initContainers": [{"name": "fetch", "image": "x"}]},
    }
    for number, spec in enumerate(repairs.values()):
        cluster.submit(home, a_job(f"j{number}", group=in_template(**spec)))
    for number, remedy in enumerate(repairs):

        def described(name: str = f"j{number}") -> str:
            return call("describe", name, "-n", home).stdout

        wait_until(lambda remedy=remedy: remedy in described(), described)
