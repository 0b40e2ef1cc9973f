"""An exact regression over four members with TLS: their policies, their audit logs, and what the server learns."""

import json
from contextlib import ExitStack

import numpy as np
import pytest
from sklearn.linear_model import LogisticRegression

from tests.support.certificates import make_certificate
from tests.support.outside import hand_started
from tests.support.runs import live_run, manifest, write_manifest
from tests.support.tcp_ports import free_port

ROWS = {"north": 150, "south": 120, "west": 90, "tiny": 24}
RARE, WITHHELD = "zanzibar", "quetzal"
OFFER = "data: {patients: {name: table, path: patients.csv, ignore: [insurer]}}\ntrainers: [builtin:logistic]\n"
WITHOUT_STATISTICS = "data: {patients: {path: patients.csv}}\ntrainers: [builtin:logistic]\n"


def write_patients(folder, rows):
    """Write a table, and return age, ward and outcome as numbers. The tiny site has one healthy patient."""
    draw = np.random.default_rng(rows)
    age, is_upper = draw.integers(30, 85, rows), draw.random(rows) < 0.3
    ill = draw.logistic(size=rows) < (age - 55) / 15 + is_upper
    wards = ["upper" if flag else "lower" for flag in is_upper]
    if folder.name == "tiny":
        ill, wards[:2], is_upper[:2] = np.arange(rows) > 0, [RARE, RARE], False
    lines = [f"{age[row]},{wards[row]},{WITHHELD},{'yes' if ill[row] else 'no'}" for row in range(rows)]
    folder.mkdir()
    (folder / "patients.csv").write_text("\n".join(["age,ward,insurer,ill", *lines]), encoding="utf-8")
    return np.column_stack([age, is_upper, np.array(wards) == RARE, ill])


@pytest.mark.slow
def test_four_members_fit_the_pooled_model_once_their_policies_allow_it(tmp_path):
    pooled = np.vstack([write_patients(tmp_path / name, rows) for name, rows in ROWS.items()])
    (tmp_path / "tokens").mkdir()
    for name in ROWS:
        (tmp_path / "tokens" / name).write_text(f"token-of-{name}", encoding="utf-8")
    job = manifest(
        "study",
        rounds=25,
        model={"name": "logistic"},
        strategy={"name": "Newton"},
        data={"name": "patients", "parameters": {"label": "ill", "heldOut": 0}},
        clientGroups=[{"name": "hospitals", "external": {"members": list(ROWS)}}],
    )
    certificate, address = str(make_certificate(tmp_path)), f"127.0.0.1:{free_port()}"
    listen, tokens = (
        ("--listen", address, "--tls-cert", certificate),
        {"FEDJOB_MEMBER_TOKENS": str(tmp_path / "tokens")},
    )

    def member(name, policy):
        folder = tmp_path / name
        (folder / "site.yaml").write_text(f"trustResearchers: true\n{policy}", encoding="utf-8")
        options = ("--site", str(folder / "site.yaml"), "--state-dir", str(folder), "--server-ca", certificate)
        return hand_started(folder, f"https://{address}", 1, *options, FEDJOB_REGISTRATION_TOKEN=f"token-of-{name}")

    with (
        live_run(write_manifest(tmp_path, job), tmp_path / "run", *listen, settings=tokens) as run,
        ExitStack() as stack,
    ):
        for name in ("north", "south"):
            stack.enter_context(member(name, f"{OFFER}statistics:"))
        with member("west", WITHOUT_STATISTICS), member("tiny", f"{OFFER}statistics:"):
            for rule in ("west: RefusedBySite: statistics: ", "tiny: RefusedBySite: statistics.allowSmallGroups"):
                run.wait_until(lambda rule=rule: rule in run.output, rule)
        assert run.folder.committed() == -1
        stack.enter_context(member("west", f"{OFFER}statistics:"))
        stack.enter_context(member("tiny", f"{OFFER}statistics: {{allowSmallGroups: true}}"))
        assert run.finish() == 0, run.output

    records = run.folder.rounds()
    reference = LogisticRegression(C=1e15, solver="newton-cholesky", tol=1e-12).fit(pooled[:, :3], pooled[:, 3])
    expected = dict(zip(("age", "upper", "(Other)", None), (*reference.coef_[0], *reference.intercept_), strict=True))
    found = {item.level or item.column: item.estimate for item in records[-1].fit.estimates}
    assert found == pytest.approx(expected, rel=1e-6)

    for name in ROWS:
        audit = [json.loads(line) for line in (tmp_path / name / "audit.jsonl").read_text().splitlines()]
        assert {line["task"] for line in audit if line["sent_bytes"]} - {"init"} == {"survey", "newton", "evaluate"}
        assert {line["round"] for line in audit if line["task"] == "newton"} == set(range(1, len(records)))
        assert audit[0].get("refused", "").startswith("statistics") == (name in ("west", "tiny"))

    files = (file.read_bytes().decode("latin-1") for file in run.folder.path.rglob("*") if file.is_file())
    at_server = (run.output + "".join(files)).lower()
    assert "upper" in at_server
    assert [word for word in (RARE, WITHHELD, "insurer", "patients.csv") if word in at_server] == []
