"""Jobs whose data and results are in a store."""

import json
import struct
from pathlib import Path

import numpy as np
import pytest
from click.testing import CliRunner

import fedjob
from fedjob.__main__ import cli
from fedjob_agent._policy.policy_file import read_site
from fedjob_client._policy.admission import permitted
from fedjob_client._program.service import load_job
from fedjob_client.errors import DataError, RefusedError
from fedjob_client.settings import Settings
from fedjob_protocol._numerics.tensors import sha256_of
from fedjob_protocol.config import ClientConfig
from tests.stores.conftest import SECRET
from tests.stores.relay import relay
from tests.support.runs import manifest
from tests.support.waiting import wait_until


def table(seed):
    rows = np.random.default_rng(seed).normal(size=(200, 3))
    return "\n".join(["a,b,y", *(f"{a:.2f},{b:.2f},{int(a > noise)}" for a, b, noise in rows)]).encode()


def command(*arguments, code=0):
    done = CliRunner().invoke(cli, arguments, catch_exceptions=False)
    assert done.exit_code == code, done.output
    return done.output


def job_of(data, **model):
    groups = [{"name": "clients", "replicas": 1}]
    spec = {"rounds": 1, "model": {"name": "softmax", **model}, "data": data, "clientGroups": groups}
    return fedjob.Job.from_dict(manifest("stored", **spec))


def config_of(data, **more):
    return ClientConfig(job_uid="job", job_name="job", name="client", model={"name": "logistic"}, data=data, **more)


def test_a_study_from_objects_to_objects_equals_one_from_files(bucket, tmp_path):
    for seed, name in enumerate(("north.csv", "south.csv", "test.csv")):
        Path(name).write_bytes(table(seed))
        bucket.put(name, table(seed))
    at = bucket.url
    test = f"spec.data.parameters.testPath={at}/test.csv"
    command("init", "--table", f"{at}/north.csv", "--table", f"{at}/south.csv", "--label", "y", "--set", test)
    Path("files.yaml").write_text(Path("job.yaml").read_text().replace(f"{at}/", ""))
    job, plain = map(fedjob.Job.from_yaml, ("job.yaml", "files.yaml"))
    assert job != plain
    assert job.validate() == []
    assert list(job.survey()) == list(plain.survey())
    assert list(job.partition()) == list(plain.partition())
    assert job.try_client()["examples"] > 0
    run = job.run("stored")
    assert run.digest == plain.run("plain").digest

    pull = ("model", "pull", "stored", "--file", f"{at}/model")
    assert f"card: {at}/model.json" in command(*pull)
    assert sha256_of(bucket.get("model")) == json.loads(bucket.get("model.json"))["digest"] == run.digest
    assert "--force" in command(*pull, code=2)
    command(*pull, "--force", "--format", "npz")
    assert bucket.get("model").startswith(b"PK")
    command("report", "stored", "--file", f"{at}/report.html")
    assert bucket.get("report.html").decode() == run.report().to_text() + "\n"
    assert list(run.predict(f"{at}/test.csv")) == list(run.predict("test.csv"))
    assert "no such object" in command("predict", "stored", "--inputs", f"{at}/none.csv", code=2)
    wait_until(lambda: not any(tmp_path.glob("fedjob-objects-*")), "the removal of the copies")
    assert not any(SECRET.encode() in file.read_bytes() for file in Path("stored").rglob("*") if file.is_file())


def test_a_job_reads_a_folder_and_starts_from_a_stored_model(bucket):
    for part in ("train", "t10k"):
        bucket.put(f"mnist/{part}-images-idx3-ubyte", struct.pack(">4I", 0x803, 60, 2, 2) + bytes(range(240)))
        bucket.put(f"mnist/{part}-labels-idx1-ubyte", struct.pack(">2I", 0x801, 60) + bytes([0, 1, 2] * 20))
    data = {"name": "mnist", "path": f"{bucket.url}/mnist"}
    first = job_of(data).run()
    assert len(first.predict(samples=3)) == 3
    url, file = first.model().save(f"{bucket.url}/model.safetensors"), first.model().save()
    stored, plain = (job_of(data, initFrom={"file": each}).run().digest for each in (url, file))
    assert stored == plain != first.digest


def test_a_job_does_not_start_without_its_objects(bucket):
    job = job_of({"name": "csv", "path": f"{bucket.url}/none.csv"})
    assert [problem.path for problem in job.validate()] == ["spec.data.path"]
    with pytest.raises(fedjob.StorageError) as caught:
        job.run()
    assert caught.value.reason == "ObjectMissing"
    assert not Path("runs").exists()


@pytest.mark.filterwarnings("ignore::fedjob.FedjobWarning")
def test_a_job_outlasts_an_unreachable_store(bucket, endpoint, monkeypatch):
    def has_given_up():
        return any("the store is unreachable" in log.read_text() for log in Path().glob("run/logs/client*"))

    job = job_of({"name": "csv", "path": bucket.put("a.csv", table(0)), "parameters": {"label": "y"}})
    with relay(endpoint, lambda data: not data.startswith(b"GET") or has_given_up()) as address:
        monkeypatch.setenv("AWS_ENDPOINT_URL", address)
        assert job.run("run").model().round == 1
    assert has_given_up()


class Reader:
    init = train = print

    def __init__(self, context):
        assert context.data.path.startswith("s3://")
        self.text = context.data_path().read_text()


def test_a_custom_trainer_gets_a_file(bucket):
    config = config_of({"name": "own", "path": bucket.put("a.txt", b"words")}, trainer=f"{__name__}:Reader")
    loaded = load_job(config, Settings())
    assert (loaded.trainer.text, loaded.config) == ("words", config)


def test_an_error_in_the_data_names_the_url(bucket):
    url = bucket.put("a.npz", b"no arrays")
    with pytest.raises(DataError, match=f"^{url}: "):
        load_job(config_of({"name": "npz", "path": url}), Settings())


def test_a_member_reads_only_what_its_policy_lists(bucket):
    url, other = bucket.put("a.csv", table(0)), bucket.put("other.csv", table(1))
    policy = {"data": {"patients": {"path": url, "testPath": url, "label": "y"}}, "trainers": ["builtin:logistic"]}
    Path("site.yaml").write_text(json.dumps(policy))
    site, data = read_site(Path("site.yaml")), {"name": "patients"}
    assert load_job(permitted(site, config_of(data)), Settings()).trainer.num_examples == 200
    for wanted in (
        config_of(data | {"path": other}),
        config_of(data | {"parameters": {"testPath": other}}),
        config_of(data, model_file=other),
    ):
        with pytest.raises(RefusedError):
            permitted(site, wanted)
