import asyncio
import json
import threading

import numpy as np
import pytest

from fedjob_client._lifecycle.loaded import Loaded
from fedjob_client._models.linear import LinearRegression
from fedjob_client._models.softmax import SoftmaxRegression
from fedjob_client._program.service import load_job
from fedjob_client._tasks.machine import Task
from fedjob_client._tasks.trainer_thread import Worker
from fedjob_client._tasks.transfer.aggregator import training_header
from fedjob_client._training.encoding import evenly_spaced
from fedjob_client._training.model_files import LoadedModel, read_model_file
from fedjob_client._training.training import TrainingProgress
from fedjob_client.builtin import BuiltinTrainer
from fedjob_client.data.dataset import Dataset
from fedjob_client.errors import DataError, SettingsError
from fedjob_client.settings import THREAD_VARIABLES, Settings, prepare_environment, read_config, set_identity
from fedjob_client.trainer import EvalConfig
from fedjob_protocol._codes.errors import Refusal
from fedjob_protocol._codes.routes import MAX_JSON_BODY_BYTES, MAX_REPORT_BYTES
from fedjob_protocol._numerics.tensors import encode
from fedjob_protocol._privacy.credentials import PREDICT, credential
from fedjob_protocol._steps.api import StepTask
from fedjob_protocol.aggregator_api import TrainingReport
from fedjob_protocol.config import Role
from tests.support.hosted import loaded_with
from tests.unit.client.asgi import serving
from tests.unit.client.builders import a_classification, a_config, a_context, a_regression


def a_job(
    dataset: Dataset | None = None, *, model=None, role=Role.TRAINER, params=None, data="digits", **parameters
) -> Loaded:
    dataset = dataset or a_classification()
    trainer = BuiltinTrainer(model or SoftmaxRegression(), dataset)
    params = params or {"w": np.eye(5, 3, dtype=np.float32), "b": np.zeros(3, dtype=np.float32)}
    return loaded_with(
        config=a_config(role=role, data={"name": data, "parameters": parameters}),
        context=a_context(role=role, data=data),
        trainer=trainer,
        model=LoadedModel(digest="sha256:aa", round=4, params=params),
    )


TOKEN = "geheim"
HEADERS = {"Fedjob_Token": TOKEN}


# Request checks


async def test_a_pod_serves_only_health_without_a_credential():
    async with serving(Settings(token=TOKEN), a_job()) as call:
        for headers in ({}, {"Fedjob_Token": "x"}, {"Fedjob_Token": ""}):
            answer = await call("GET", "/v1/info", **headers)
            assert (answer.status, answer.json["code"]) == (401, "bad-token")
        assert (await call("GET", "/v1/info", **HEADERS)).status == 200
        for method, path in (
            ("GET", "/v1/nothing"),
            ("GET", "/docs"),
            ("GET", "/openapi.json"),
            ("POST", "/train"),
            ("POST", "/predict"),
        ):
            assert (await call(method, path)).status == 401, path
        assert [(await call("GET", path)).status for path in ("/health", "/ready")] == [200, 200]


async def test_cross_site_commands_are_rejected():
    async with serving(Settings(), a_job()) as call:
        answer = await call("POST", "/v1/dismissal", "{}", content_type="text/plain", sec_fetch_site="cross-site")
        assert (answer.status, answer.json["code"]) == (403, "forbidden")


async def test_the_token_of_a_model_servers_users_opens_only_its_predictions():
    rows, token = '{"inputs": [[5, 0, 0, 0, 0]]}', credential(TOKEN, PREDICT)
    async with serving(Settings(token=TOKEN), a_job(role=Role.SERVER)) as call:
        assert [(await call("GET", path)).status for path in ("/health", "/ready")] == [200, 200]
        assert (await call("POST", "/predict", rows)).status == 401
        for wrong in ("é", "predict:", credential("another server", PREDICT), credential(TOKEN, "reader")):
            assert (await call("POST", "/predict", rows, fedjob_token=wrong)).status == 401
        assert (await call("POST", "/predict", rows, fedjob_token=token)).status == 200
        assert (await call("POST", "/predict", '{"samples": 1}', fedjob_token=token)).status == 401
        assert (await call("GET", "/v1/info", fedjob_token=token)).status == 401
    async with serving(Settings(token=TOKEN), a_job()) as call:
        assert (await call("POST", "/predict", rows, fedjob_token=token)).status == 401


async def test_a_body_that_is_too_large_is_not_read():
    async with serving() as call:
        announced = await call("POST", "/train", b"{}", length=1 << 30)
        streamed = await call("POST", "/train", b" " * (MAX_JSON_BODY_BYTES + 1))
    for answer in (announced, streamed):
        assert (answer.status, answer.json["code"]) == (413, "too-large")


async def test_without_a_job_there_are_no_tasks():
    async with serving(Settings(index=4)) as call:
        assert (await call("GET", "/v1/rounds/1")).json["code"] == "wrong-job"
        info = (await call("GET", "/v1/info")).json
        assert (info["jobUid"], info["index"], info["name"]) == (None, 4, "client-4")


async def test_an_evaluator_does_not_train():
    task = {"jobUid": "job-1", "round": 0, "clients": [0], "seed": 1, "destination": a_destination()}
    async with serving(Settings(), a_job(role=Role.EVALUATOR)) as call:
        answer = await call("POST", "/v1/steps", json.dumps(task), content_type="application/json")
        assert (answer.status, answer.json["code"]) == (403, "forbidden")
        assert (await call("GET", "/v1/info")).json["examples"] is None


def test_an_evaluator_needs_held_out_examples_only(tmp_path):
    path = tmp_path / "held-out.npz"
    np.savez(path, x_test=np.eye(3, 4, dtype=np.float32), y_test=np.arange(3))
    config = a_config(
        role=Role.EVALUATOR,
        data={"name": "npz", "path": str(path), "parameters": {"classes": 3}},
        model={"name": "mlp"},
    )

    loaded = load_job(config, Settings())
    params = {
        "w1": np.zeros((4, 64), dtype=np.float32),
        "b1": np.zeros(64, dtype=np.float32),
        "w2": np.zeros((64, 3), dtype=np.float32),
        "b2": np.zeros(3, dtype=np.float32),
    }

    assert loaded.trainer.evaluate(params, EvalConfig(round=1))["accuracy"] == pytest.approx(1 / 3)


@pytest.mark.parametrize(
    ("model", "data", "scheme"),
    [("softmax", "digits", "Shards"), ("softmax", "digits", None), ("linear", "synthetic-linear", "IID")],
    ids=["divided", "not divided", "without labels"],
)
async def test_a_client_reports_its_labels_only_for_a_partitioned_data_set(model, data, scheme):
    partition = {"partition": {"scheme": scheme, "index": 1, "count": 4}} if scheme else {}
    loaded = load_job(a_config(model={"name": model}, data={"name": data, **partition}), Settings())
    async with serving(Settings(), loaded) as call:
        info = (await call("GET", "/v1/info")).json
    if scheme != "Shards":
        assert info["labels"] is None
        return
    assert len(info["labels"]) == 10
    assert sum(info["labels"]) == info["examples"] == len(loaded.trainer.dataset.train)
    assert sum(count > 0 for count in info["labels"]) <= 4


async def test_a_client_describes_its_data_while_its_trainer_is_rebuilt():
    job = a_job()
    async with serving(Settings(), job) as call:
        before = (await call("GET", "/v1/info")).json
        job.current_trainer = None
        assert (await call("GET", "/v1/info")).json == before
        assert before["examples"] > 0


def a_destination():
    return {
        "term": 1,
        "attempt": 1,
        "bootId": "b",
        "uploadUrl": "http://127.0.0.1:1/up",
        "failureUrl": "http://127.0.0.1:1/fail",
        "deadlineSeconds": 1,
    }


# Predictions for a job


async def test_held_out_examples_include_labels_and_require_the_token():
    job = a_job()
    async with serving(Settings(token=TOKEN), job) as call:
        refused = await call("POST", "/predict", '{"samples": 3}')
        answer = await call("POST", "/predict", '{"samples": 3}', **HEADERS)
    assert refused.status == 401
    assert answer.json["labels"] == job.held_out().y[:3].tolist()
    assert all(isinstance(output, int) for output in answer.json["outputs"])


async def test_a_regression_returns_values():
    params = {"w": np.array([1.0, 2.0, 3.0]), "b": np.array([-2.0])}
    async with serving(Settings(), a_job(a_regression(), model=LinearRegression(), params=params)) as call:
        answer = await call("POST", "/predict", '{"inputs": [[1, 0, 0], [0, 1, 0]]}')
        assert answer.json == {"outputs": [-1.0, 0.0], "round": 4}
        answer = await call("POST", "/predict", '{"inputs": [1, 2]}')
        assert answer.status == 422
        assert answer.json["detail"] == "predict: the inputs have 1 features, the model has 3"


async def test_inputs_are_divided_by_the_scale_of_the_data():
    params = {"w": np.array([1.0, 2.0, 3.0]), "b": np.array([-2.0])}
    job = a_job(a_regression(), model=LinearRegression(), params=params, data="csv", scale=100)
    async with serving(Settings(), job) as call:
        assert (await call("POST", "/predict", '{"inputs": [[100, 0, 200]]}')).json["outputs"] == [5.0]


async def test_without_held_out_examples_the_response_describes_the_expected_input():
    job = a_job(data="own")
    job.trainer.dataset = None
    async with serving(Settings(), job) as call:
        answer = await call("POST", "/predict", '{"samples": 3}')
    assert answer.status == 422
    assert answer.json["detail"].endswith("; send inputs, with `fedjob predict` as --inputs FILE")


# Trainer integration


def test_a_server_loads_data_lazily(tmp_path):
    data = encode({"w": np.zeros((64, 10), dtype=np.float32), "b": np.zeros(10, dtype=np.float32)})
    path = tmp_path / "m.safetensors"
    path.write_bytes(data)
    config = a_config(role="Server", data={"name": "mnist", "path": "/nowhere"}, model_file=str(path))
    loaded = load_job(config, Settings())
    assert loaded.model is not None
    with pytest.raises(DataError, match="/nowhere"):
        loaded.held_out()


def test_a_server_without_a_model_reports_its_requirements():
    with pytest.raises(SettingsError, match="a model server needs modelUrl and modelDigest, or modelFile"):
        load_job(a_config(role="Server"), Settings())


@pytest.mark.parametrize(
    ("content", "digest", "expected_message"),
    [(None, None, "No such file"), (b"pickle", None, "safetensors"), (encode({}), f"sha256:{'0' * 64}", "expected")],
)
def test_an_invalid_model_file_is_refused(tmp_path, content, digest, expected_message):
    path = tmp_path / "m.safetensors"
    if content is not None:
        path.write_bytes(content)
    with pytest.raises(Exception, match=expected_message):
        read_model_file(str(path), digest)


def test_work_identity_depends_on_exactly_its_config():
    destination = a_destination()
    base = {"round": 1, "digest": f"sha256:{'0' * 64}"}

    def work(*, config, destination=destination, url="http://a/m"):
        origin = base | {"modelUrl": url}
        posted = StepTask(
            job_uid="j", round=2, clients=(0,), origin=origin, config=config, seeds={0: 1}, destination=destination
        )
        return Task(round=2, posted=posted, deadline=0.0).work

    one = work(config={"seed": 1})
    assert one == work(config={"seed": 1}, destination=destination | {"term": 9}, url="http://b/m")
    assert one == work(config={"seed": 1, "epochs": 1})
    assert one != work(config={"seed": 2})
    assert one != work(config={"seed": 1, "parameters": {"a": 1}})


def test_progress_keeps_the_metrics_of_every_epoch_by_its_number():
    progress = TrainingProgress()
    for epoch in (1, 2):
        progress.on_epoch(epoch, {"accuracy": epoch / 4, "epoch": 9.0, "auc": float("inf")})
    assert list(progress.history) == [{"epoch": 1, "accuracy": 0.25}, {"epoch": 2, "accuracy": 0.5}]


@pytest.mark.parametrize(("count", "kept"), [(0, 0), (1, 1), (7, 7), (50, 50), (51, 50), (1000, 50)])
def test_many_epochs_are_sampled_evenly_including_the_first_and_last(count, kept):
    epochs = [{"epoch": number, "accuracy": 1 / number} for number in range(1, count + 1)]
    sampled = [entry["epoch"] for entry in evenly_spaced(epochs, 50)]
    assert len(sampled) == kept
    assert sampled == sorted(set(sampled))
    assert not sampled or (sampled[0], sampled[-1]) == (min(count, 1), count)


def test_metrics_of_epochs_fit_into_their_header():
    wide = [{"epoch": number} | {f"metric-{index:02}-{'x' * 50}": 0.5 for index in range(20)} for number in range(40)]
    header = training_header(TrainingReport(epochs=wide, metrics={"loss": 0.5}))
    assert len(header) <= MAX_REPORT_BYTES
    assert [entry["epoch"] for entry in json.loads(header)["epochs"]] == [0, 10, 19, 29, 39]
    assert json.loads(header)["metrics"] == {"loss": 0.5}


def test_at_most_a_hundred_epoch_lines_are_logged(caplog):
    caplog.set_level("INFO")
    progress = TrainingProgress(round=3, epochs=1010)
    for epoch in range(1, 1011):
        progress.on_epoch(epoch, {"loss": 0.25, "accuracy": 0.5})
    assert len(caplog.messages) <= 100
    assert caplog.messages[-1] == "round 3: epoch 1010 of 1010: accuracy 0.5, loss 0.25"


def test_metrics_in_the_header_fit_and_are_ascii():
    metrics = {f"{'ä' * 30}{number}": 0.1 for number in range(64)}
    header = training_header(TrainingReport(metrics=metrics))
    assert header.isascii()
    assert len(header) <= MAX_REPORT_BYTES
    assert 10 < len(json.loads(header)["metrics"]) < 64


# Worker


async def test_the_worker_returns_results_and_exceptions_in_order():
    worker = Worker()
    assert await asyncio.gather(*(worker.run(lambda number=number: number) for number in range(5))) == [0, 1, 2, 3, 4]

    def fail() -> None:
        raise ValueError("no")

    def leave() -> None:
        raise SystemExit(3)

    with pytest.raises(ValueError, match="no"):
        await worker.run(fail)
    with pytest.raises(RuntimeError, match="SystemExit: 3"):
        await worker.run(leave)
    assert await worker.run(lambda: "still there") == "still there"


async def test_a_queued_function_is_not_called_after_its_caller_was_cancelled():
    worker, called, release = Worker(), [], threading.Event()
    running = asyncio.create_task(worker.run(release.wait))
    queued = asyncio.create_task(worker.run(lambda: called.append("queued")))
    await asyncio.sleep(0)
    queued.cancel()
    with pytest.raises(asyncio.CancelledError):
        await queued
    release.set()
    assert await running
    await worker.run(lambda: None)
    assert called == []


async def test_callers_are_refused_when_the_client_stops_while_a_function_runs():
    worker, release = Worker(), threading.Event()
    callers = [asyncio.create_task(worker.run(release.wait)) for _ in range(2)]
    await asyncio.sleep(0)
    worker.stop_waiting()
    for caller in callers:
        with pytest.raises(Refusal, match="this client is stopping"):
            await caller
    release.set()
    assert await worker.run(lambda: "still there") == "still there"


# Settings


@pytest.mark.parametrize(
    ("values", "expected_message"),
    [
        ({"server_urls": ("a:9000",), "client_url": "http://b"}, "'a:9000' is not a URL"),
        ({"server_urls": ("http://[x",)}, "is not a URL"),
        ({"server_urls": ("https://a:900o",)}, "is not a URL"),
        ({"server_urls": ("https://:9000",)}, "is not a URL"),
        ({"server_urls": ("http://a",), "group": "my lab"}, "group"),
        ({"server_urls": ("http://a",), "client_url": "http://me@b"}, "client_url"),
    ],
)
def test_contradictory_settings_are_rejected(values, expected_message):
    with pytest.raises(SettingsError, match=expected_message):
        Settings(**values).check()


def test_the_job_comes_from_the_environment():
    assert read_config({}) is None
    config = a_config(index=3, group="gpu")
    assert read_config({"FEDJOB_CONFIG": config.model_dump_json(by_alias=True)}) == config
    with pytest.raises(SettingsError, match="FEDJOB_CONFIG: "):
        read_config({"FEDJOB_CONFIG": "{"})
    environment: dict[str, str] = {}
    set_identity(environment, config)
    assert environment == {
        "FEDJOB_CLIENT_INDEX": "3",
        "FEDJOB_CLIENT_NAME": "clients-0",
        "FEDJOB_CLIENT_GROUP": "gpu",
    }


def test_threads_and_the_kernel_cache_are_set_unless_the_user_did(tmp_path):
    environment = {"HOME": str(tmp_path), "OMP_NUM_THREADS": "4"}
    prepare_environment(environment)
    assert environment["OMP_NUM_THREADS"] == "4"
    assert all(environment[name] == "1" for name in THREAD_VARIABLES if name != "OMP_NUM_THREADS")
    assert environment["NUMBA_CACHE_DIR"] == str(tmp_path / ".cache" / "fedjob" / "numba")
    environment = {"NUMBA_CACHE_DIR": "mine"}
    prepare_environment(environment)
    assert environment["NUMBA_CACHE_DIR"] == "mine"


def test_a_kernel_cache_that_others_can_write_is_not_used(tmp_path):
    folder = tmp_path / ".cache" / "fedjob" / "numba"
    folder.mkdir(parents=True)
    folder.chmod(0o777)
    environment = {"HOME": str(tmp_path)}
    prepare_environment(environment)
    assert environment["NUMBA_CACHE_DIR"] != str(folder)


@pytest.mark.parametrize(("given", "expected"), [({}, "NO"), ({"USE_HUB_KERNELS": "YES"}, "YES")])
def test_no_kernels_are_fetched_from_the_model_hub_unless_the_user_allows_it(tmp_path, given, expected):
    environment = {"NUMBA_CACHE_DIR": str(tmp_path), **given}
    prepare_environment(environment)
    assert environment["USE_HUB_KERNELS"] == expected
