"""The coordinator learns the cause of a transfer that a client gives up, and the remedy."""

import json
import re
from collections import deque

import numpy as np
import pytest
from aiohttp import web

from tests.integration.client_support import a_client, a_config, an_aggregator, an_api
from tests.support.nginx import needs_nginx, nginx
from tests.support.outside import hand_started
from tests.support.proxied_study import MASKED, SITES, audit_lines, proxied_study
from tests.support.runs import fedjob, live_run, manifest, write_manifest
from tests.support.tcp_ports import free_port
from tests.support.waiting import async_wait_until

slow = pytest.mark.slow
REMEDY = "client_max_body_size 0"
BOTH = pytest.mark.parametrize(("sites", "changes"), [(SITES[:1], {}), (SITES, MASKED)], ids=["plain", "masked"])


def answering(status):
    async def behave(request):
        await request.read()
        return web.Response(status=status)

    return behave


def next_step(folder):
    return " ".join(
        fedjob("describe", "run", cwd=folder).stdout.partition("\nnext")[2].partition("\nrounds")[0].split()
    )


@pytest.fixture(scope="module", params=[None, 2], ids=["process", "host"])
def pod(request, tmp_path_factory):
    with a_client(tmp_path_factory.mktemp("pod"), a_config(index=0, hosts=request.param)) as client:
        yield client, request.param, iter(range(1, 100))


@pytest.mark.parametrize(
    ("step", "status", "seconds"),
    [("on_fetch", 403, 3600), ("on_fetch", 502, 0.3), ("on_upload", 413, 3600), ("on_upload", 502, 0.3)],
)
async def test_a_pod_reports_each_client_whose_transfer_it_gives_up(pod, step, status, seconds):
    client, hosts, numbers = pod
    async with an_aggregator() as aggregator, an_api(client.url) as api:
        number = next(numbers)
        aggregator.serve(w=np.full(4, number, np.float32))
        task = aggregator.task(number) | {"clients": [0], "seeds": {0: 1}}
        if hosts:
            rule = {"weighting": "Uniform", "participants": 2, "scaleBits": 30}
            task |= {"clients": [0, 1], "seeds": {0: 1, 1: 2}}
            task |= {"sumRule": rule, "sumUrl": task["destination"]["uploadUrl"]}
        # A first attempt without haste, so that a short deadline only has the transfer to wait for.
        for attempt, (code, limit) in enumerate([(400, 3600), (status, seconds)], 1):
            setattr(aggregator, step, deque([answering(code)] * 100))
            aggregator.failures.clear()
            task["destination"] = aggregator.destination(attempt=attempt, seconds=limit)
            assert (answer := await api.call("POST", "/v1/steps", task))[0] == 200, answer
            await async_wait_until(lambda: len(aggregator.failures) == (hosts or 1), "the reports")
            for report in (json.loads(each.body) for each in aggregator.failures):
                assert report["reason"] == "TransferFailed"
                # On a busy machine, a short deadline may pass before the first answer.
                assert re.search(f"status {code}" + "|the deadline$|TimeoutError" * (limit < 1), report["message"])


@slow
@pytest.mark.parametrize(("route", "status"), [("/masked/", 413), ("/ready/", 403)])
def test_a_party_reports_its_refused_input_and_goes_on_once_the_proxy_takes_it(tmp_path, route, status):
    refusing = {"south": status}
    with proxied_study(
        tmp_path, SITES, lambda name, path, _: refusing.get(name) if route in path else None, **MASKED
    ) as run:
        run.wait_until(lambda: f"status {status}" in run.output, "the cause")
        assert "south: TransferFailed: PUT " in run.output
        refusing.clear()
        assert run.finish() == 0, run.output
    assert any(f"status {status}" in line.get("error", "") for line in audit_lines(tmp_path / "south"))


@slow
def test_a_job_that_goes_on_without_an_update_warns_of_it(tmp_path):
    def refuse(name, path, _body):
        return 413 if name == "south" and "/rounds/1/updates/" in path else None

    with proxied_study(tmp_path, SITES[:2], refuse, roundPolicy={"minReports": 1}) as run:
        assert run.finish() == 0, run.output
    assert "warning: round 1 lacks the update of south: TransferFailed: " in run.output
    assert REMEDY in run.output


@slow
@BOTH
def test_a_survey_that_is_too_large_for_a_proxy_fails_the_job_with_the_remedy(tmp_path, sites, changes):
    with proxied_study(tmp_path, sites, lambda *asked: 413 if len(asked[2]) > 700 else None, **changes) as run:
        assert run.finish() == 1, run.output
    assert "is too large for a proxy" in run.output
    assert REMEDY in run.output
    assert REMEDY in next_step(tmp_path)


@slow
@BOTH
def test_metrics_that_a_proxy_refuses_are_a_warning_with_the_remedy(tmp_path, sites, changes):
    def refuse(_name, path, body):
        view = json.loads(json.loads(body)["body"]) if "/answers/" in path else {}
        has_sums = any((each.get("value") or {}).get("sums") for each in view.get("answers", {}).values())
        return 413 if has_sums or (view.get("masked") and view["sum"]["purpose"] == "Evaluation") else None

    with proxied_study(tmp_path, sites, refuse, **changes) as run:
        assert run.finish() == 0, run.output
    assert "warning: the evaluation of round" in run.output
    assert REMEDY in run.output


@slow
@needs_nginx
def test_behind_a_small_limit_of_nginx_a_job_names_the_setting_that_lets_it_go_on(tmp_path):
    inner, outer = (f"127.0.0.1:{free_port()}" for _ in range(2))
    wide = {"name": "mlp", "parameters": {"hiddenSizes": [1500, 1500]}}
    groups = [{"name": "sites", "external": {"minClients": 1}}]
    job = manifest("proxied", rounds=1, model=wide, data={"name": "digits"}, clientGroups=groups)
    with (
        live_run(write_manifest(tmp_path, job), tmp_path / "run", "--listen", inner) as run,
        hand_started(tmp_path, f"http://{outer}"),
    ):
        with nginx(tmp_path, outer, inner, "client_max_body_size 16k;"):
            run.wait_until(lambda: REMEDY in run.output, "the remedy")
            assert "is too large for a proxy" in run.output
            run.wait_until(lambda: REMEDY in next_step(tmp_path), "the remedy in the description")
        with nginx(tmp_path, outer, inner, f"{REMEDY};"):
            assert run.finish() == 0, run.output
