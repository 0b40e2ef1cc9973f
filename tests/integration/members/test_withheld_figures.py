"""Three strict members under masks, of which one withholds figures and is killed."""

import json
from contextlib import ExitStack

import pytest

from fedjob_workloads._studies.schemas.result import study_result_in
from tests.integration.disclosure.test_withholding import ward_study
from tests.support.certificates import make_certificate
from tests.support.faults.points import Fault, environment_of
from tests.support.outside import HandStarted
from tests.support.runs import RUN_SECONDS, live_run, manifest, write_manifest
from tests.support.tcp_ports import free_port
from tests.support.waiting import wait_until

SITES = ("north", "south", "east")
STUDY = {
    "formula": "Surv(days, ill) ~ age + strata(.site)",
    "timeGrid": 150,
    "by": "old",
    "derived": [{"name": "old", "expression": "age > 90"}],
    "describe": ["stage"],
}
COLUMNS = [*({"name": name} for name in ("days", "ill", "age")), {"name": "stage", "categories": ["i", "ii", "iii"]}]


def run_study(root, faults=(), study=STUDY, of_server=None, of_sites=None):
    """Return the run. The arguments ``of_…`` are further variables of the processes."""
    root.mkdir()
    job = manifest(
        "study",
        rounds=50,
        model={"name": "none"},
        strategy={"name": "Study", "parameters": study},
        data={"name": "patients"},
        clientGroups=[{"name": site, "external": {"minClients": 1}} for site in SITES],
        privacy={"secureAggregation": {}, "columns": COLUMNS},
    )
    address, certificate = f"127.0.0.1:{free_port()}", str(make_certificate(root))
    listen = ("--listen", address, "--tls-cert", certificate)
    faulty = environment_of(faults, root) if faults else {}
    table = ward_study()
    with live_run(write_manifest(root, job), root / "run", *listen, settings=of_server) as run, ExitStack() as stack:

        def start(site):
            table[table.site == site].drop(columns=["site", "id"]).to_csv(root / f"{site}.csv", index=False)
            policy = {"strict": True, "statistics": {}, "data": {"patients": {"name": "table", "path": f"{site}.csv"}}}
            policy["trustResearchers"] = True
            (root / f"{site}.yaml").write_text(json.dumps(policy))
            options = ("--site", str(root / f"{site}.yaml"), "--group", site, "--state-dir", str(root / site))
            variables = {**faulty, "FEDJOB_CLIENT_INDEX": str(SITES.index(site)), **(of_sites or {}).get(site, {})}
            member = HandStarted(root, f"https://{address}", *options, "--server-ca", certificate, **variables)
            stack.callback(member.kill)
            return member

        wait_until(lambda: "fedjob-client" in run.output or not run.is_alive, "the hint for members")
        *_, east = map(start, SITES)
        if faults:
            wait_until(lambda: east.process.poll() or not run.is_alive, lambda: run.output, RUN_SECONDS)
            start("east")
        run.finish()
    return run


@pytest.mark.slow
def test_the_noise_of_a_withholding_member_is_in_no_digest_even_after_its_restart(tmp_path):
    in_the_census = Fault(program="client-2", point="train", when="after", nth=1)
    undisturbed = run_study(tmp_path / "undisturbed")
    killed = run_study(tmp_path / "killed", [in_the_census])
    assert (undisturbed.process.returncode, killed.process.returncode) == (0, 0), undisturbed.output + killed.output
    assert len(list((tmp_path / "killed").glob("fuse-*"))) == 1
    first, second = (run.folder.rounds()[-1] for run in (undisturbed, killed))
    assert first.digest == second.digest
    result = study_result_in(first.results)
    assert result.regression
    for words in ("the groups of old are neither counted", "Table 1 lacks stage", "steps of timeGrid have too few"):
        assert words in str(result.notes)
