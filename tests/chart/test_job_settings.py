"""The chart's common metadata, and the images that it derives from others."""

import pytest

from tests.chart.helm import RELEASE, HelmError, parse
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
        ({"jobs__client__image__repository": "mine"}, None),
        ({"jobs__client__image__tag": "0.3.0"}, None),
        ({"jobs__clientTorch__image__tag": "monai"}, None),
        ({"jobs__clientTorch__image__tag": "monai", "jobs__clientTorchCpu__enabled": True}, CPU_IMAGE),
        ({"jobs__clientTorchCpu__enabled": False}, None),
        ({"jobs__clientTorchCpu__image__repository": "mine"}, "fedjob.invalid/mine:7"),
    ],
)
def test_the_image_for_cpus_replaces_only_the_stock_one(helm, values, expected):
    assert cpu_image(helm.template(**{"jobs__client__image__tag": "7", **values})) == expected


def test_the_values_of_an_earlier_release_suffice(helm):
    absent = dict.fromkeys(("jobs__clientTorchCpu", "jobs__results", "jobs__commonMetadata"))
    settings = jobs(helm.template("--is-upgrade", jobs__aggregator__image__tag="7", **absent))
    assert settings.client_torch_cpu is None
    assert settings.common_metadata is None
    assert settings.results.image == "fedjob.invalid/server:7"


@pytest.mark.parametrize(("enabled", "expected"), [(False, None), (True, CPU_IMAGE)])
def test_an_upgrade_keeps_the_choice_of_the_installed_operator(installing, namespace, enabled, expected):
    values = {"jobs__client__image__tag": "7", "namespaced": True}
    installing.install(RELEASE, namespace, jobs__clientTorchCpu__enabled=enabled, **values)
    installing.upgrade(RELEASE, namespace, "--reset-values", **values)
    assert cpu_image(parse(installing.run("get", "manifest", RELEASE, "--namespace", namespace))) == expected
