"""A job that starts from a given model repeats neither the batches nor the selections of the job that made it."""

from fedjob_operator._build.config import client_config
from fedjob_operator._core.state.context import LOCAL, Context
from fedjob_operator._core.state.observed import PodRole
from fedjob_operator._core.steps.adoption import adopted
from fedjob_operator._core.steps.tasks import training_config
from tests.support.builders import a_job, at, record, seen

CONTINUED = a_job().having(model={"name": "mlp", "initFrom": {"file": "start.safetensors"}})


def after_round_0(builder, digit):
    job = builder.accepted().build()
    first = record(0, 0).model_copy(update={"digest": "sha256:" + digit * 64})
    context = Context(job=job, seen=seen().observed, now=at(0), platform=LOCAL)
    return job.model_copy(update={"status": adopted(context, first)})


def test_each_initial_model_gives_other_seeds_but_the_same_partition():
    jobs = [after_round_0(a_job(), "1"), after_round_0(CONTINUED, "1"), after_round_0(CONTINUED, "2")]
    configs = [training_config(job, round_number=1, index=0) for job in jobs]
    assert len({config.seed for config in configs}) == len({config.job_seed for config in configs}) == 3
    data = [client_config(job, role=PodRole.CLIENT, index=0).data for job in jobs]
    assert data[0] == data[1] == data[2]


def test_a_job_without_an_initial_model_has_its_own_seed():
    job = after_round_0(a_job().having(seed=11), "1")
    assert training_config(job, round_number=1, index=0).job_seed == 11
