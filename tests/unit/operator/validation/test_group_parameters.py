"""The parameters of a group's or the evaluator's data are merged with the job's, unless an earlier release began it."""

import pytest

from fedjob_operator._build.config import client_config
from fedjob_operator._core.state.observed import PodRole
from fedjob_protocol._codes.routes import __version__
from tests.support.builders import a_job
from tests.unit.operator.validation.test_privacy_rules import clients, problems

SHARED = {"label": "ill", "scale": 255}


def spec_of(shared, *, group=None, evaluator=None, **more):
    return {
        "model": {"name": "logistic"},
        "data": {"name": "csv", "parameters": shared},
        "evaluation": {"data": {"path": "test.csv", "parameters": evaluator}},
        **clients(1, data={"path": "north.csv", "parameters": group}, **more),
    }


def parameters_of(spec, role=PodRole.CLIENT, release=__version__):
    job = a_job().having(**spec).accepted().with_status(accepted_by=release).build()
    return client_config(job, role=role, index=0).data.parameters


@pytest.mark.parametrize(("reader", "role"), [("group", PodRole.CLIENT), ("evaluator", PodRole.EVALUATOR)])
@pytest.mark.parametrize("own", [{"encoding": "cp1250"}, {"features": ["Alter"]}, {"scale": 2}, {}])
def test_an_override_names_only_what_differs(reader, role, own):
    spec = spec_of(SHARED, **{reader: own})
    assert problems(**spec) == []
    assert parameters_of(spec, role) == SHARED | own


def test_a_users_trainer_gets_both_too():
    spec = spec_of({"window": 5, "unit": "mg"}, group={"unit": "g"}, trainer="own:Trainer")
    assert parameters_of(spec) == {"window": 5, "unit": "g"}


def test_a_group_with_its_own_data_set_inherits_nothing():
    own = {"name": "csv", "path": "north.csv", "parameters": {"label": "sick"}}
    assert parameters_of(spec_of(SHARED) | clients(1, data=own)) == {"label": "sick"}


@pytest.mark.parametrize("release", [None, "0.6.0"])
def test_a_job_of_an_earlier_release_reads_its_files_as_before(release):
    assert parameters_of(spec_of(SHARED, group={"label": "sick"}), release=release) == {"label": "sick"}
    assert parameters_of(spec_of(SHARED), release=release) == SHARED


@pytest.mark.parametrize("evaluator", [None, {"encoding": "cp1250"}])
def test_a_wrong_parameter_is_named_once_where_it_stands(evaluator):
    found = problems(**spec_of({"scael": 2}, group={"delimitr": ";"}, evaluator=evaluator))
    paths = sorted(problem.partition(": ")[0] for problem in found)
    assert paths == ["spec.clientGroups[0].data.parameters.delimitr", "spec.data.parameters.scael"]
