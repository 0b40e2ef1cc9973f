"""Clients that would count the same rows are refused, and those with their own rows at one path are not."""

import pytest

from fedjob_client._lifecycle.loader import TrainerLoader
from fedjob_client.errors import DataError
from fedjob_client.settings import Settings
from fedjob_operator._build.config import client_config
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._validation.rules import local_problems, unsupported_on_cluster
from tests.support.builders import a_job
from tests.unit.operator.api_samples import job

IID = {"partition": {"scheme": "IID"}}
FILE = {"name": "npz", "path": "/data/wards.npz"}
CLAIMS = {"volumeClaimTemplates": [{"metadata": {"name": "data"}}]}


def mounting(volume, **mount):
    container = {"name": "client", "volumeMounts": [{"name": "data", "mountPath": "/data", **mount}]}
    return {"template": {"spec": {"volumes": [{"name": "data", **volume}], "containers": [container]}}}


def claim(name, **mount):
    return mounting({"persistentVolumeClaim": {"claimName": name}}, **mount)


def with_groups(data, *groups):
    named = [{"name": f"g{position}", "replicas": 1, **group} for position, group in enumerate(groups)]
    return job(data=data, clientGroups=named, evaluation={"modes": []})


def is_refused(problems):
    return any("would read the same rows" in problem.message for problem in problems)


@pytest.mark.parametrize(
    ("data", "groups"),
    [
        ({"name": "digits"}, [{"replicas": 2}]),
        ({"name": "digits"}, [{"replicas": 2, **CLAIMS}]),
        (FILE, [{"maxReplicas": 2}]),
        (FILE, [{}, {"data": {"path": "/data/./wards.npz"}}]),
        (FILE, [{}, {"template": {"spec": {"nodeSelector": {"zone": "b"}}}}]),
        (FILE, [{"replicas": 2, **claim("all")}]),
        (FILE, [{"replicas": 2, "clientsPerPod": 2, **CLAIMS}]),
        (FILE, [{"data": IID}, {}]),
        (FILE, [{"data": FILE | IID}, {"data": FILE | IID}]),
        (FILE | IID, [{}, {"data": {"partition": {"scheme": "Shards"}}}]),
        ({"name": "npz", "claimName": "all", "path": "a.npz"}, [{"replicas": 2, **CLAIMS}]),
        ({"name": "npz", "path": "s3://wards/a.npz"}, [{"image": "a"}, {"image": "b"}]),
    ],
)
def test_clients_with_the_same_rows_are_refused(data, groups):
    refused = with_groups(data, *groups)
    assert is_refused(unsupported_on_cluster(refused.spec))
    assert is_refused(local_problems(refused))


@pytest.mark.parametrize(
    "groups",
    [
        [{"replicas": 3, **CLAIMS}],
        [{"replicas": 3, **mounting({"hostPath": {"path": "/wards"}})}],
        [{"replicas": 3, **claim("all", subPathExpr="$(FEDJOB_CLIENT_INDEX)")}],
        [claim("north"), claim("south")],
        [{"image": "north"}, {"image": "south"}],
    ],
)
def test_pods_may_have_their_own_files_at_one_path_but_local_processes_cannot(groups):
    own = with_groups(FILE, *groups)
    assert unsupported_on_cluster(own.spec) == []
    assert is_refused(local_problems(own))


@pytest.mark.parametrize(
    ("data", "groups"),
    [
        (FILE | IID, [{"replicas": 2}, {"replicas": 2}]),
        (FILE, [{}, {"data": {"path": "/data/other.npz"}}]),
        (FILE, [{}, {"replicas": None, "external": {"minClients": 3}}]),
        (FILE, [{}, {"replicas": 2, "data": FILE | IID | {"path": "/data/other.npz"}}]),
        ({"name": "synthetic-logistic"}, [{"replicas": 3}]),
        ({"name": "csv", "path": "a.xlsx"}, [{"data": {"parameters": {"sheet": name}}} for name in "ab"]),
        (FILE, [{"replicas": 3, "trainer": "own:ByIndex"}]),
    ],
)
def test_clients_with_their_own_rows_are_accepted(data, groups):
    own = with_groups(data, *groups)
    assert not is_refused([*unsupported_on_cluster(own.spec), *local_problems(own)])


def test_a_users_trainer_is_refused_when_it_loads_the_shared_rows():
    def context(data):
        own = a_job().clients(2, trainer="fedjob_client.builtin:BuiltinTrainer").having(data=data).accepted().build()
        config = client_config(own, role=PodRole.CLIENT, index=0)
        return TrainerLoader(config.model_copy(update={"trainer": None}), Settings()).context(config)

    assert len(context({"name": "digits"} | IID).load_data().train) == 719
    with pytest.raises(DataError, match=r"spec\.data\.partition: missing; 2 clients"):
        context({"name": "digits"}).load_data()
