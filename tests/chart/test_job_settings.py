"""The chart's common metadata, and the images that it derives from others."""

import pytest

from tests.chart.helm import HelmError
from tests.chart.test_template import jobs
from tests.unit.operator.build.test_common_metadata import REFUSED_KEYS

CPU_IMAGE = "fedjob.invalid/client-torch-cpu:7"


def cpu_image(rendered):
    settings = jobs(rendered).client_torch_cpu
    return settings and settings.image


def test_common_metadata_reach_the_operator(helm):
    common = {"labels": {"example.com/cost-centre": "4711"}, "annotations": {"owner": "Ada <ada@example.com>"}}
    assert jobs(helm.template(jobs__commonMetadata=common)).common_metadata.model_dump() == common


def test_helm_refuses_the_metadata_that_would_stop_the_operator(helm):
    for labels in (*({key: "a"} for key in REFUSED_KEYS), {"team": 7}, {"team": "a b"}):
        with pytest.raises(HelmError, match="schema"):
            helm.template(jobs__commonMetadata__labels=labels)


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        ({}, CPU_IMAGE),
        ({"jobs__client__image__repository": "team/client"}, "fedjob.invalid/team/client-torch-cpu:7"),
        ({"jobs__clientTorchCpu__enabled": False}, None),
        ({"jobs__clientTorchCpu__image__repository": "mine"}, "fedjob.invalid/mine:7"),
    ],
)
def test_the_image_for_cpus_follows_that_of_the_client(helm, values, expected):
    enabled = {"jobs__client__image__tag": "7", "jobs__clientTorchCpu__enabled": True}
    assert cpu_image(helm.template(**enabled | values)) == expected


def test_no_installation_gets_another_pytorch_unasked(helm):
    assert cpu_image(helm.template()) is None


def test_the_values_of_an_earlier_release_suffice(helm):
    absent = dict.fromkeys(("jobs__clientTorchCpu", "jobs__results", "jobs__commonMetadata"))
    settings = jobs(helm.template("--is-upgrade", jobs__aggregator__image__tag="7", **absent))
    assert settings.client_torch_cpu is None
    assert settings.common_metadata is None
    assert settings.results.image == "fedjob.invalid/server:7"


@pytest.mark.parametrize(
    "values", [{}, {"jobs__gpu__enabled": False}, {"jobs__gpu__enabled": True}, {"jobs__gpu": None}]
)
def test_pods_with_gpus_have_their_defaults_whatever_values_an_upgrade_reuses(helm, values):
    gpu = jobs(helm.template("--is-upgrade", jobs__client__image__tag="7", **values)).gpu
    assert (gpu.image, gpu.fake_image) == ("fedjob.invalid/client-cuda:7", CPU_IMAGE)
    assert gpu.resources == {"requests": {"cpu": "2", "memory": "8Gi"}}


def test_fake_gpus_keep_the_administrators_own_pytorch(helm):
    assert jobs(helm.template(jobs__clientTorch__image__repository="mine")).gpu.fake_image is None
