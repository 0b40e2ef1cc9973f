"""`kubectl apply` refuses a federation's job exactly if the operator would."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from fedjob_operator._validation.contradictions import spec_problems
from fedjob_operator._validation.rules import unsupported_on_cluster
from tests.api.test_crd_rules import DRY_RUN, ONE_SERVER
from tests.support.cluster.access import MERGE, path
from tests.unit.operator.api_samples import document, job

DIGEST = f"sha256:{'ab' * 32}"
GIT = {"url": "https://git.example.org/team/lesions", "commit": "0" * 40}
ARCHIVE = {"configMap": "code", "digest": DIGEST}
IMAGE = f"example.org/unet@{DIGEST}"
THREE = {"federation": "imaging", "members": ["north", "south", "west"]}
PROJECT = THREE | {"project": "risk"}
PODS = {"name": "own", "replicas": 3, "trainer": "own:Trainer", "data": {"name": "own"}}
BUILT_IN = {"trainer": None, "code": None, "model": {"name": "logistic"}}
TABLE = BUILT_IN | {"data": {"name": "table", "parameters": {"label": "ill"}}, "privacy": None, "strategy": {}}


def spec_with(*, beside=(), **changes):
    """Return a script's job from Git. Each change goes to the sites' group or to the spec."""
    group = {"name": "hospitals", "external": {"federation": "imaging"}, "trainer": "train.py"}
    group |= {name: changes.pop(name) for name in ("external", "trainer", "image", "args") if name in changes}
    group["data"] = changes.pop("group_data", None)
    spec = {
        "model": {"name": "cnn-for-lesions"},
        "data": {"name": "scans"},
        "code": {"git": GIT, "requirements": "requirements.txt"},
        "strategy": {"weighting": "Uniform"},
        "privacy": {"secureAggregation": {}},
        "evaluation": {"modes": ["Clients"]},
        "clientGroups": [stated(group), *beside],
    }
    return stated(spec | changes)


def stated(fields):
    return {name: value for name, value in fields.items() if value is not None}


def operator_refusals(spec):
    parsed = job(**spec).spec
    return " ".join(map(str, spec_problems(parsed) or unsupported_on_cluster(parsed)))


WORKING = {
    "from Git": {},
    "an image": {"image": IMAGE},
    "the data in args": {"args": ["--data=/fedjob-data"]},
    "an archive": {"code": ARCHIVE | {"requirements": "requirements.txt", "groups": ["hospitals"]}},
    "three sites": {"external": THREE, "roundPolicy": {"clientsPerRound": "67%"}},
    "the claim of other clients": {
        "data": {"name": "own", "claimName": "scans", "path": "all"},
        "group_data": {"name": "scans"},
        "beside": [PODS],
    },
    "the model of a job": {"model": {"name": "a", "initFrom": {"federatedJob": {"name": "earlier"}}}},
    "a part of public data": {"data": {"name": "digits", "partition": {"scheme": "IID"}}},
    "a table": TABLE | {"evaluation": {}},
    "a project": TABLE | {"external": {"federation": "imaging", "project": "risk"}},
    "images": BUILT_IN
    | {
        "model": {"name": "image-classifier", "parameters": {"base": "a/b"}},
        "data": {"name": "images"},
        "privacy": None,
        "evaluation": {},
    },
    "plain personal layers": {"model": {"name": "a", "exclude": ["head"]}, "privacy": None},
}
REFUSED = [
    ("the evaluator lacks", {"args": ["--data=/fedjob-data"], "evaluation": {}}),
    ("image", TABLE | {"image": IMAGE, "strategy": {"name": "Newton"}}),
    ("image", TABLE | {"image": IMAGE, "model": {"name": "trees"}}),
    (
        "image",
        {
            "image": IMAGE,
            "trainer": "a:B",
            "strategy": {"name": "a:C", "traits": {"hasQueries": True}},
            "privacy": None,
        },
    ),
    ("vectorize", TABLE | {"image": IMAGE, "training": {"vectorize": True}}),
    ("PerRound", {"clientPods": "PerRound", "privacy": None}),
    ("claimName", {"data": {"name": "scans", "claimName": "scans"}}),
    ("claimName", {"group_data": {"name": "scans", "claimName": "scans"}}),
    ("data.path", {"data": {"name": "scans", "path": "/data"}}),
    ("a part of a site's files", {"data": {"name": "scans", "partition": {"scheme": "IID"}}}),
    ("a part of a site's files", {"group_data": {"maxTrainSamples": 10}}),
    ("spec.model.initFrom", {"model": {"name": "a", "initFrom": {"claim": {"name": "models", "path": "a"}}}}),
    ("spec.model.initFrom", {"model": {"name": "a", "initFrom": {"file": "s3://models/a"}}}),
    ("spec.data.name", BUILT_IN | {"evaluation": {}}),
    ("spec.data.name", BUILT_IN | {"evaluation": {}, "data": {"name": "images"}}),
    ("spec.code.requirements", {"code": {"requirements": "requirements.txt"}}),
    ("spec.code.groups", {"code": {"git": GIT, "groups": ["hospitals", "clinics"]}}),
    ("code.groups", {"code": ARCHIVE | {"requirements": "requirements.txt"}}),
    ("spec.code", TABLE | {"code": {"git": GIT}}),
    ("spec.model.exclude", {"model": {"name": "a", "exclude": ["head"]}}),
    ("spec.strategy.name", {"trainer": "a:B", "strategy": {"name": "Scaffold", "weighting": "Uniform"}}),
    ("minParties", {"external": THREE | {"members": ["north", "south"]}}),
    ("minParties", {"external": THREE, "privacy": {"secureAggregation": {"minParties": 4}}}),
    ("minReports", {"external": THREE, "roundPolicy": {"minReports": 2}}),
    ("clientsPerRound", {"external": THREE, "roundPolicy": {"clientsPerRound": "50%"}}),
    ("localBaseline", {"trainer": "a:B", "beside": [PODS], "training": {"localBaseline": True}}),
    ("spec.privacy.secureAggregation", TABLE | {"external": PROJECT}),
    ("all its", TABLE | {"external": PROJECT | {"members": ["a", "b"]}, "roundPolicy": {"clientsPerRound": 1}}),
    ("all its", TABLE | {"external": PROJECT | {"members": ["a", "b"]}, "roundPolicy": {"minReports": 1}}),
    ("spec.minClients", TABLE | {"external": PROJECT | {"members": ["a", "b"]}, "minClients": 1}),
]


@pytest.mark.parametrize("changes", WORKING.values(), ids=list(WORKING))
def test_a_job_that_can_work_is_accepted(api_server, changes):
    spec = spec_with(**changes)
    api_server.request("POST", DRY_RUN, document(**spec)).ok()
    assert operator_refusals(spec) == ""


@pytest.mark.parametrize(("named", "changes"), REFUSED, ids=[named for named, _ in REFUSED])
def test_both_refuse_a_job_that_cannot_work(api_server, named, changes):
    spec = spec_with(**changes)
    answer = api_server.request("POST", DRY_RUN, document(**spec))
    assert answer.status == 422
    assert named in answer.message
    assert named in operator_refusals(spec)


@ONE_SERVER
@given(
    st.fixed_dictionaries(
        {},
        optional={
            "external": st.integers(1, 5).map(lambda count: THREE | {"members": [*"abcde"[:count]]}),
            "code": st.sampled_from([None, {"git": GIT}, ARCHIVE, ARCHIVE | {"requirements": "a.txt"}]),
            "data": st.sampled_from([{"name": "scans", "path": "a"}, {"name": "scans", "claimName": "a"}]),
            "group_data": st.sampled_from([{"name": "scans"}, {"path": "a"}, {"maxTestSamples": 5}]),
            "evaluation": st.just({"modes": ["Evaluator"]}),
            "privacy": st.sampled_from([None, {"secureAggregation": {"minParties": 4}}]),
            "roundPolicy": st.sampled_from([{"clientsPerRound": "60%"}, {"clientsPerRound": 4}, {"minReports": 4}]),
        },
    )
)
def test_both_agree_on_combinations(api_server, changes):
    spec = spec_with(**changes)
    answer = api_server.request("POST", DRY_RUN, document(**spec))
    assert (answer.status == 422) == bool(operator_refusals(spec)), answer.body


def test_an_edit_cannot_bring_what_a_new_job_may_not_have(api_server, namespace):
    stored = api_server.request("POST", path("federatedjobs", namespace), document(**spec_with())).ok()
    address = path("federatedjobs", namespace, stored["metadata"]["name"])
    answer = api_server.request("PATCH", address, {"spec": {"data": {"claimName": "scans"}}}, content_type=MERGE)
    api_server.request("DELETE", address).ok()
    assert "data.claimName is not for a federation" in answer.message
