"""Local runs with `spec.results`, and their writer, on a real S3 server."""

from pathlib import Path

import pytest

import fedjob
from fedjob._delivery import target, writer
from fedjob._local.folder import RunFolder
from tests.stores.conftest import SECRET
from tests.stores.test_jobs import command, table
from tests.support.cluster.jobs import a_job
from tests.support.delivery import MODEL, REPORTS, files_in, listed_files, pulled_files
from tests.support.runs import live_run, write_manifest

TRAINER = """
import pathlib, time
import numpy as np
from fedjob_client.trainer import Update
from fedjob_protocol._user_code.workspace import with_users_paths

class Waiting:
    def __init__(self, context): ...
    def init(self, seed):
        return {"w": np.zeros(2, np.float32)}
    def train(self, parameters, config):
        while not pathlib.Path(with_users_paths(__file__)).with_name("go").exists():
            time.sleep(0.05)
        return Update(params={"w": parameters["w"] + 1}, num_examples=10)
"""


def job_to(url, **spec):
    return fedjob.Job.from_dict(a_job("j", clients=1, results={"url": url}, **spec))


@pytest.mark.parametrize("kind", ["study", "trees"])
def test_a_workload_delivers_what_its_user_would_save(bucket, tmp_path, kind):
    Path("north.csv").write_bytes(table(0))
    options = ["--formula", "y ~ a + b"]
    if kind == "trees":
        options = ["--label", "y", "--model", "trees", "--set", "spec.rounds=3"]
    command("init", "--table", "north.csv", *options, "--set", f"spec.results.url={bucket.url}/")
    run = fedjob.Job.from_yaml("job.yaml").run("run")
    models = {"model": None} if kind == "trees" else {}
    assert listed_files(bucket.files(run.status.results.url)) == pulled_files(run, tmp_path / "pulled", **models)
    assert f"results:  {run.status.results.url}\n" in command("describe", "run")
    assert not any(SECRET.encode() in file.read_bytes() for file in Path("run").rglob("*") if file.is_file())


def test_two_runs_that_may_only_write_get_a_folder_each_with_the_best_model(bucket, monkeypatch, tmp_path):
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "key-of-writer")
    noisy = {"batchSize": 1, "learningRate": 0.01}  # so that the last model is not the best
    objective = {"metric": "loss", "mode": "Min"}
    job = job_to(bucket.url, rounds=12, training=noisy, evaluation={"modes": ["Clients"]}, objective=objective)
    runs = {name: job.run(name) for name in ("first", "second")}
    for name, run in runs.items():
        expected = pulled_files(run, tmp_path / f"of-{name}", model="best")
        assert listed_files(bucket.files(run.status.results.url)) == expected
        assert expected != pulled_files(run, tmp_path / f"last-of-{name}", model="final")


def test_a_store_that_refuses_fails_the_run_before_any_other_program_starts(bucket, monkeypatch):
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "key-of-reader")
    with pytest.raises(fedjob.JobFailedError, match=r"started\.json: access is denied; check AWS_") as raised:
        job_to(bucket.url).run("run")
    assert raised.value.reason == "CannotWriteResults"
    assert [file.name for file in Path("run/logs").iterdir()] == ["results.log"]


def test_a_store_that_denies_parts_fails_the_run_before_the_training(flat):
    flat.refusal = lambda path: "partNumber" in path and (403, "AccessDenied", "not authorized to perform: kms:Decrypt")
    with pytest.raises(fedjob.JobFailedError, match="HTTP 403, AccessDenied, needs kms:Decrypt"):
        job_to("s3://study/runs").run("run")
    assert [file.name for file in Path("run/logs").iterdir()] == ["results.log"]


def test_a_refusal_at_the_end_keeps_the_training_and_the_other_results(bucket, tmp_path):
    Path("waiting.py").write_text(TRAINER)
    job = a_job("j", clients=1, group={"trainer": "waiting:Waiting"}, results={"url": bucket.url}, training={})
    file = write_manifest(tmp_path, job)
    with live_run(file, tmp_path / "run") as run:
        run.wait_until(lambda: run.folder.committed() == 0, "round 0")
        taken = run.folder.status().results.url
        bucket.put(f"{Path(taken).name}/results.json", b'{"digest": "another"}')
        Path("go").touch()
        assert run.finish() == 1
    assert "lists other results" in run.output
    assert f"fedjob resume {run.folder.path}" in run.output
    assert bucket.files(taken).keys() == {"started.json", "results.json"}
    rounds = run.folder.rounds()
    assert fedjob.open("run").report().digest == rounds[-1].digest

    with live_run(file, tmp_path / "run", "--resume", "--set", f"spec.results.url={bucket.url}/new") as run:
        assert run.finish() == 0, run.output
    url = run.folder.status().results.url
    assert f"results: {url}\n" in run.output
    assert run.folder.rounds() == rounds
    assert listed_files(bucket.files(url)) == pulled_files(fedjob.open("run"), tmp_path / "pulled", model=None)


def test_a_writer_that_is_stopped_at_any_file_leaves_no_index_and_the_next_completes_the_set(
    bucket, monkeypatch, tmp_path
):
    source = RunFolder(fedjob.Job.from_dict(a_job("j", clients=1)).run("run").dir)
    expected = pulled_files(fedjob.open("run"), tmp_path / "pulled", model=None)
    for parent, read in ((bucket.url, bucket.files), (tmp_path, lambda folder: files_in(Path(folder)))):
        for name in REPORTS | MODEL:
            folder = f"{parent}/after-{name}"

            def store_and_stop(file, folder, last=name):
                target.store(file, folder)
                if file.name == last:
                    raise SystemExit

            with monkeypatch.context() as patch:
                patch.setattr(writer, "store", store_and_stop)
                with pytest.raises(SystemExit):
                    writer.deliver(source, folder)
            assert "results.json" not in read(folder)
            if parent is tmp_path:
                Path(folder, f".{name}-0123.new").write_bytes(b"a part")
            for _ in range(2):
                writer.deliver(source, folder)
                assert listed_files(read(folder)) == expected
