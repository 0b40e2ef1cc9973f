"""`fedjob.fit` runs the job of `Job.from_tables`, and leaves nothing behind."""

import asyncio
import os
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor

import nbformat
import numpy as np
import pandas as pd
import psutil
import pytest
import statsmodels.formula.api as smf
from nbclient import NotebookClient

import fedjob
from fedjob._engine import fork_pool
from tests.support.runs import environment

FORMULA = "ill ~ age + sex"
FILES = ["north.csv", "south.csv", "west.csv"]


def patients(seed, rows=150):
    rng = np.random.default_rng(seed)
    age = rng.normal(60, 10, rows).round(1)
    is_ill = rng.random(rows) < 1 / (1 + np.exp((60 - age) / 15))
    return pd.DataFrame({"age": age, "sex": rng.choice(["female", "male"], rows), "ill": is_ill.astype(int)})


@pytest.fixture(autouse=True)
def frames(tmp_path, monkeypatch):
    """Write the sites' files to the working folder, and check afterwards that no temporary file is left."""
    monkeypatch.chdir(tmp_path)
    (tmp_path / "temp").mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path / "temp"))
    frames = {file.removesuffix(".csv"): patients(seed) for seed, file in enumerate(FILES)}
    for site, frame in frames.items():
        frame.to_csv(f"{site}.csv", index=False)
    yield frames
    fork_pool._close_all()
    assert not [*(tmp_path / "temp").iterdir()]


def ordinary_digest(formula=FORMULA, **options):
    return fedjob.Job.from_tables(FILES, formula=formula, **options).run().digest


@pytest.mark.slow
def test_files_and_frames_give_the_ordinary_digest_and_the_pooled_estimates(frames, tmp_path):
    report = fedjob.fit(FORMULA, FILES, by="sex")
    mixed = fedjob.fit(FORMULA, {"North": frames["north"], "south": frames["south"], "west": "west.csv"}, by="sex")
    assert {path.name for path in tmp_path.iterdir()} == {*FILES, "temp"}
    assert report.digest == mixed.digest == ordinary_digest(by="sex")
    pooled = smf.logit(FORMULA, pd.concat(frames.values())).fit(disp=0)
    assert sorted(row["estimate"] for row in report.coefficients) == pytest.approx(sorted(pooled.params), abs=1e-6)
    assert "450 of 450 rows" in str(report)
    assert f"{np.exp(pooled.params['age']):.3f} (" in str(report)


@pytest.mark.slow
@pytest.mark.parametrize("subset", [None, "visit == 0"])
@pytest.mark.filterwarnings("ignore::fedjob.FedjobWarning")
def test_a_column_of_patients_is_found_as_by_the_draft(frames, subset):
    for site, frame in frames.items():
        patient, visit = np.divmod(frame.index, 2)
        frame.assign(patient_id=[f"{site}{number}" for number in patient], visit=visit).to_csv(
            f"{site}.csv", index=False
        )
    report = fedjob.fit(FORMULA, FILES, subset=subset, dir="kept")
    assert fedjob.open("kept").spec == fedjob.Job.from_tables(FILES, formula=FORMULA, subset=subset).spec
    assert "data.parameters.group is 'patient_id'" in str(report)
    with pytest.raises(fedjob.UsageError, match="already has a run"):
        fedjob.fit(FORMULA, FILES, dir="kept")
    assert fedjob.open("kept").digest == report.digest


@pytest.mark.slow
@pytest.mark.parametrize("options", [{"privacy": {"secure_aggregation": {}}}, {"formula": None, "label": "ill"}])
@pytest.mark.filterwarnings("ignore::fedjob.FedjobWarning")
def test_jobs_whose_draft_needs_the_files_have_the_ordinary_digest(options):
    options = {"formula": FORMULA, **options}
    assert fedjob.fit(tables=FILES, **options).digest == ordinary_digest(**options)


@pytest.mark.slow
def test_a_warning_is_issued_and_printed(frames):
    frames["south"].loc[:80, "ill"] = None
    with pytest.warns(fedjob.FedjobWarning) as issued:
        report = fedjob.fit(FORMULA, frames)
    assert any("south: ill is missing" in str(warning.message) for warning in issued)
    assert {warning.filename for warning in issued} == {__file__}
    assert report.warnings
    assert all(f"warning: {warning}" in str(report) for warning in report.warnings)


def test_a_mistyped_column_names_the_frame(frames):
    with pytest.raises(fedjob.DataError, match=r"^the data frame of north: .*'aeg'"):
        fedjob.fit("ill ~ aeg", frames)


@pytest.mark.slow
def test_threads_get_their_own_results():
    formulas = ["ill ~ age", "ill ~ sex"]
    with ThreadPoolExecutor() as threads:
        reports = list(threads.map(fedjob.fit, formulas, [FILES] * 2))
    assert [report.coefficients[1]["term"] for report in reports] == ["age", "sex=male"]
    assert fedjob.fit(formulas[0], FILES).digest == reports[0].digest


WATCHER = """
import os, sys

def watch(event, arguments):
    is_table = event == "open" and str(arguments[0]).endswith(".csv")
    if is_table or (event == "import" and arguments[0] == "pandas.core"):
        with open("seen.txt", "a") as seen:
            print(os.path.basename(arguments[0]), file=seen)

sys.addaudithook(watch)
"""


@pytest.mark.slow
@pytest.mark.cold
def test_each_file_is_parsed_once_and_without_pandas(tmp_path):
    (tmp_path / "sitecustomize.py").write_text(WATCHER)
    code = f"import fedjob; fedjob.fit({FORMULA!r}, {FILES})"
    subprocess.run([sys.executable, "-c", code], env={**os.environ, "PYTHONPATH": str(tmp_path)}, check=True)
    # A client opens its file for the checksum, by which it notices a change, and then to parse it.
    assert sorted((tmp_path / "seen.txt").read_text().split()) == sorted(FILES * 2)


SETUP = """
import os, signal, threading, time
import fedjob, psutil

def children():
    return [child.pid for child in psutil.Process().children(recursive=True)]

def interrupt_once_clients_run():
    while len(children()) < 4:
        time.sleep(0.005)
    os.kill(os.getpid(), signal.SIGINT)
"""


@pytest.mark.slow
@pytest.mark.cold
@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has a fork server")
def test_ten_calls_in_a_notebook_leave_no_process_and_no_file(tmp_path):
    calls = [f"print(fedjob.fit({FORMULA!r}, {FILES}).digest, *children())"] * 10
    calls[3] = f"threading.Thread(target=interrupt_once_clients_run).start()\n{calls[3]}"
    calls[6] = calls[6].replace("age", "aeg")
    book = nbformat.v4.new_notebook(cells=[nbformat.v4.new_code_cell(code) for code in [SETUP, *calls]])
    settings = environment(IPYTHONDIR=str(tmp_path / "ipython"), TMPDIR=str(tmp_path / "temp"))
    asyncio.run(NotebookClient(book, timeout=200, allow_errors=True).async_execute(cwd=tmp_path, env=settings))

    outputs = [cell.outputs for cell in book.cells[1:]]
    assert outputs.pop(6)[-1].ename == "DataError"
    assert outputs.pop(3)[-1].ename == "KeyboardInterrupt"
    printed = ["".join(part.text for part in parts).split() for parts in outputs]
    digests, servers = zip(*printed, strict=True)  # one child is left after each call
    assert len(set(digests)) == 1
    assert len(set(servers[:3])) == len(set(servers[-3:])) == 1
    for pid in map(int, servers):
        assert not psutil.pid_exists(pid) or psutil.Process(pid).status() == psutil.STATUS_ZOMBIE
    assert {path.name for path in tmp_path.iterdir()} == {*FILES, "temp", "ipython"}
