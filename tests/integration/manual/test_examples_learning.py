"""The examples about models, data and how they are divided."""

import json
import shutil

import pytest
from PIL import Image

from fedjob_protocol._messages.client_api import Survey
from tests.integration.manual.test_examples import EXAMPLES, TWO_CLIENTS, accuracy, run_briefly
from tests.integration.steering import invoke
from tests.support.cifar import write_folder
from tests.support.public_data import public_data
from tests.support.runs import Folder, fedjob, manifest, write_manifest

SMALL = ("spec.model.parameters={channels: [4, 8], kernelSize: 3, hiddenSize: 32}", "spec.data.maxTestSamples=500")
WITHOUT_FILES = ("spec.data.name=digits", "spec.data.path=null")
PARTITIONS = EXAMPLES / "22-partitions.yaml"


@pytest.mark.slow
@pytest.mark.public
def test_the_convolutional_network_learns_mnist(tmp_path):
    fields = (
        TWO_CLIENTS,
        f"spec.data.path={public_data('mnist')}",
        "spec.data.maxTrainSamples=3000",
        "spec.training.epochs=2",
    )
    assert accuracy(run_briefly(EXAMPLES / "20-cnn-mnist.yaml", tmp_path, *fields, *SMALL)) > 0.7


@pytest.fixture
def cifar_folder(tmp_path):
    """Files of the published size: 184 MB, which pytest would keep for a while."""
    folder = write_folder(tmp_path / "cifar-10-batches-bin", 10_000)
    yield folder
    shutil.rmtree(folder)


@pytest.mark.slow
def test_the_convolutional_network_learns_from_the_files_of_cifar10(tmp_path, cifar_folder):
    fields = (
        TWO_CLIENTS,
        f"spec.data.path={cifar_folder}",
        "spec.data.maxTrainSamples=400",
        "spec.data.partition={scheme: IID}",
        "spec.training.learningRate=0.003",
        "spec.training.epochs=10",
    )
    assert accuracy(run_briefly(EXAMPLES / "21-cifar10.yaml", tmp_path, *fields, *SMALL)) > 0.25


def test_the_logged_partitions_match_the_preview(tmp_path):
    shown = invoke("partition", PARTITIONS, "-o", "json", "--plot", tmp_path / "parts.png", cwd=tmp_path)
    assert shown.exit_code == 0, shown.stderr
    shares = {share.index: share for share in Survey.model_validate_json(shown.stdout).clients}
    assert sum(share.examples for share in shares.values()) == 1000
    with Image.open(tmp_path / "parts.png") as picture:
        assert picture.size[0] > 800
    assert accuracy(run_briefly(PARTITIONS, tmp_path)) > 0.6
    for record in Folder(tmp_path / "run").rounds()[1:]:
        assert len(record.contributors) == 8
        for contribution in record.contributors:
            share = shares[contribution.client]
            assert (contribution.examples, contribution.labels) == (share.examples, share.labels)


@pytest.mark.parametrize("partition", ["{scheme: ByLabel}", "{scheme: QuantitySkew, alpha: 1}"])
def test_the_schemes_that_the_example_names_divide_its_data(tmp_path, partition):
    table = invoke("partition", PARTITIONS, "--set", f"spec.data.partition={partition}", cwd=tmp_path)
    assert table.exit_code == 0, table.stderr
    assert "8 clients, 1000 examples" in table.stdout
    assert len(table.stdout.splitlines()) == 10


@pytest.mark.slow
def test_ten_of_twenty_clients_take_part_and_the_model_predicts(tmp_path):
    status = run_briefly(
        EXAMPLES / "23-twenty-clients.yaml", tmp_path, *WITHOUT_FILES, *SMALL, "spec.training.batchSize=8"
    )
    assert accuracy(status) > 0.5
    contributors = [{each.client for each in record.contributors} for record in Folder(tmp_path / "run").rounds()[1:]]
    assert [len(clients) for clients in contributors] == [10, 10]
    assert contributors[0] != contributors[1]
    predicted = invoke("predict", tmp_path / "run", "-o", "json", cwd=tmp_path)
    assert predicted.exit_code == 0, predicted.stderr
    assert len(json.loads(predicted.stdout)["outputs"]) == 8


@pytest.mark.slow
@pytest.mark.parametrize(
    ("clients", "model", "data", "expected_message"),
    [
        (1, "cnn", {"name": "synthetic-logistic"}, "expected images (height, width, channels)"),
        (
            3,
            "softmax",
            {"name": "digits", "partition": {"scheme": "IID"}, "maxTrainSamples": 2},
            "2 examples cannot be divided among 3 clients",
        ),
    ],
)
def test_data_that_do_not_fit_end_the_job_before_anything_is_trained(tmp_path, clients, model, data, expected_message):
    groups = [{"name": "clients", "replicas": clients, "backoffLimit": 0}]
    spec = {"rounds": 2, "model": {"name": model}, "data": data, "clientGroups": groups, "evaluation": {"modes": []}}
    done = fedjob("run", write_manifest(tmp_path, manifest("misfit", **spec)), "--dir", tmp_path / "run", cwd=tmp_path)
    assert done.returncode == 1, done.stderr
    status = Folder(tmp_path / "run").status()
    assert status.phase == "Failed"
    assert expected_message in status.message
    assert status.rounds.committed < 1


@pytest.mark.slow
def test_fedprox_holds_clients_near_the_model_and_without_mu_is_fedavg(tmp_path):
    def digest(name: str, strategy: dict) -> str:
        (tmp_path / name).mkdir()
        spec = {
            "rounds": 2,
            "model": {"name": "softmax"},
            "data": {"name": "digits", "partition": {"scheme": "ByLabel"}},
            "training": {"epochs": 3, "batchSize": 16},
            "clientGroups": [{"name": "clients", "replicas": 2}],
            "evaluation": {"modes": []},
        }
        job = write_manifest(tmp_path / name, manifest("prox", **spec, strategy=strategy))
        done = fedjob("run", job, "--dir", tmp_path / name / "run", cwd=tmp_path)
        assert done.returncode == 0, done.stderr
        return Folder(tmp_path / name / "run").digests()[-1]

    plain = digest("plain", {"name": "FedAvg"})
    assert digest("free", {"name": "FedProx", "parameters": {"mu": 0}}) == plain
    assert digest("held", {"name": "FedProx", "parameters": {"mu": 1}}) != plain
    losses = {
        name: [
            contribution.metrics["loss"] for contribution in Folder(tmp_path / name / "run").rounds()[1].contributors
        ]
        for name in ("plain", "held")
    }
    # A client that stays near the global model fits its own classes less well.
    assert all(held > plain for held, plain in zip(sorted(losses["held"]), sorted(losses["plain"]), strict=True))
