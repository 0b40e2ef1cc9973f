"""Where a job trains at a site with and without training pods."""

from contextlib import nullcontext

import pytest

from fedjob_agent._policy.placement import is_allowed_image, place, pod_warnings, pods_for
from fedjob_client._policy.pod_settings import PODS_VARIABLE, PodSettings
from fedjob_client._policy.policy import SiteFile
from fedjob_client.errors import RefusedError
from fedjob_protocol._federation.job_scope import JobScope
from tests.unit.client.builders import a_config

DIGEST = "sha256:" + "a" * 64
OTHER_DIGEST = "sha256:" + "b" * 64
IMAGE = f"example.org/team/unet@{DIGEST}"
PODS = PodSettings(image="internal.example.org/client", images=("example.org/team/", "secret.example.org/"), max_gpus=2)
POLICY = SiteFile.model_validate(
    {
        "data": {
            "file": {"path": "/data/rows.csv"},
            "database": {"path": "postgresql://db.internal/ward"},
            "bucket": {"path": "s3://internal/rows.csv"},
            "held-out": {"path": "/data/rows.csv", "testPath": "s3://internal/test.csv"},
            "digits": {"name": "mnist"},
            "own-digits": {"name": "mnist", "path": "/data/mnist"},
        },
        "bases": ["team/remote", {"team/copied": "/bases/copied"}],
    }
)


def a_scope(config=None, training=None, **values):
    return JobScope(
        config=a_config(**{"data": {"name": "file"}} | (config or {})),
        sites=("north",),
        min_sites=1,
        rounds=2,
        training=training or {},
        strategy="FedAvg",
        weighting="Examples",
        **values,
    )


@pytest.mark.parametrize(
    ("values", "problem"),
    [
        ({"resources": {"memory": "4Gi"}, "gpus": 1}, None),
        ({"resources": {"memory": "5Gi"}}, "resources: the job asks for memory 5Gi on each of 2 nodes, .* at most 8Gi"),
        ({"gpus": 2}, "gpus: the job asks for 2 on each of 2 nodes, and the site allows at most 2"),
    ],
)
def test_the_sites_limits_count_all_pods_of_a_job(values, problem):
    template = {"spec": {"containers": [{"resources": {"limits": {"memory": "8Gi"}}}]}}
    pods = PODS.model_copy(update={"max_nodes": 2, "template": template})
    with pytest.raises(RefusedError, match=problem) if problem else nullcontext():
        assert place(pods, POLICY, a_scope({"nodes": 2}, **values)) is pods


NEEDS_OF_A_POD = [{"code": DIGEST}, {"image": IMAGE}, {"gpus": 2}]
UNSERVED = [
    {"config": {"project": "sepsis"}},
    {"config": {"newton": True}},
    {"config": {"algorithm": {"name": "own:Sums", "traits": {"trains": False}}}},
    {"config": {"algorithm": {"name": "own:Levels", "traits": {"hasQueries": True}}}},
    {"training": {"vectorize": True}},
    {"config": {"data": {"name": "database"}}},
    {"config": {"data": {"name": "bucket"}}},
    {"config": {"data": {"name": "held-out"}}},
    {"config": {"data": {"name": "digits"}}},
]


@pytest.mark.parametrize("values", [{}, *NEEDS_OF_A_POD])
def test_a_job_that_trains_gets_a_pod(values):
    assert place(PODS, POLICY, a_scope(**values)) is PODS


def test_the_sites_own_copies_need_no_network():
    config = {
        "data": {"name": "own-digits"},
        "model": {"name": "image-classifier", "parameters": {"base": "team/copied"}},
    }
    assert place(PODS, POLICY, a_scope(config, gpus=1)) is PODS


def test_a_base_that_needs_a_download_is_refused_unless_pods_may_have_a_network():
    scope = a_scope({"model": {"name": "image-classifier", "parameters": {"base": "team/remote"}}})
    with pytest.raises(RefusedError, match=r"bases: .* cannot download"):
        place(PODS, POLICY, scope)
    assert place(PODS.model_copy(update={"waives_isolation": True}), POLICY, scope) is not None


def test_the_sites_people_are_warned_of_what_pods_cannot_read():
    mounts = [{"name": "rows", "mountPath": "/data"}, {"name": "models", "mountPath": "/base"}]
    template = {"spec": {"containers": [{"volumeMounts": mounts}]}}
    settings = PodSettings(image="client", template=template, only_for={"rows": ("file",)})
    warnings = list(pod_warnings(settings, POLICY))
    subjects = [line.partition(":")[0] for line in warnings]
    assert subjects == ["database", "bucket", "held-out", "digits", "own-digits", "bases", "bases"]
    assert "cannot download team/remote" in warnings[-2]
    assert "do not mount /bases/copied" in warnings[-1]


@pytest.mark.parametrize("job", UNSERVED)
def test_a_job_that_no_pod_can_serve_stays_with_its_member(job):
    assert place(PODS, POLICY, a_scope(**job)) is None


@pytest.mark.parametrize("values", NEEDS_OF_A_POD)
@pytest.mark.parametrize("job", UNSERVED)
def test_such_a_job_is_refused_with_code_an_image_or_gpus(job, values):
    (field,) = values
    with pytest.raises(RefusedError, match=f"^{field}: .*training pod, which cannot") as refusal:
        place(PODS, POLICY, a_scope(**job, **values))
    assert "internal" not in str(refusal.value)


def test_a_site_without_pods_refuses_only_an_image():
    assert place(None, POLICY, a_scope(code=DIGEST, gpus=8)) is None
    with pytest.raises(RefusedError, match="image: the site starts no training pods"):
        place(None, POLICY, a_scope(image=IMAGE))


def test_too_many_gpus_are_refused():
    with pytest.raises(RefusedError, match="gpus: the job asks for 3, and the site allows at most 2"):
        place(PODS, POLICY, a_scope(gpus=3))


def test_the_refusal_of_an_image_does_not_list_those_of_the_site():
    with pytest.raises(RefusedError, match="image: the site does not allow") as refusal:
        place(PODS, POLICY, a_scope(image=f"example.org/other@{DIGEST}"))
    assert "example.org" not in str(refusal.value)


@pytest.mark.parametrize(
    ("entry", "image", "is_allowed"),
    [
        ("example.org/team/unet", IMAGE, True),
        ("example.org/team/unet", f"example.org/team/unet:v2@{DIGEST}", True),
        ("example.org/team/unet", f"example.org/team/unet2@{DIGEST}", False),
        ("example.org/team/unet", f"example.org/team/unet/other@{DIGEST}", False),
        ("example.org/team/unet", "example.org/team/unet:v2", False),
        ("example.org/team/unet:v2", f"example.org/team/unet:v2@{DIGEST}", False),
        (IMAGE, IMAGE, True),
        (IMAGE, f"example.org/team/unet:v2@{DIGEST}", True),
        (f"example.org/team/unet:v2@{DIGEST}", IMAGE, True),
        (IMAGE, f"example.org/team/unet@{OTHER_DIGEST}", False),
        (IMAGE, f"example.org/team/other@{DIGEST}", False),
        ("example.org/team/", IMAGE, True),
        ("example.org/team/", f"example.org/team/a/b_c@{DIGEST}", True),
        ("example.org/team/", f"example.org/team/../other/unet@{DIGEST}", False),
        ("example.org/team/", f"example.org/team//unet@{DIGEST}", False),
        ("example.org/team/", f"example.org/team2/unet@{DIGEST}", False),
        ("example.org/team/", f"example.org/team/unet:other.org/unet@{DIGEST}", False),
        ("example.org/", f"example.org.other.org/unet@{DIGEST}", False),
        ("example.org", f"example.org:5000/unet@{DIGEST}", False),
        ("localhost:5000/", f"localhost:5000/unet:v2@{DIGEST}", True),
        ("", IMAGE, False),
        ("/", IMAGE, False),
    ],
)
def test_allowed_images(entry, image, is_allowed):
    assert is_allowed_image(image, (entry,)) is is_allowed


@pytest.mark.parametrize("content", [None, "", "{}", '{"image": "client", "maxGpus": -1}'])
def test_invalid_settings_refuse_every_job(content, tmp_path, monkeypatch):
    file = tmp_path / "pods.json"
    if content is not None:
        file.write_text(content)
    monkeypatch.setenv(PODS_VARIABLE, str(file))
    with pytest.raises(RefusedError, match="settings for training pods are invalid") as refusal:
        pods_for(POLICY, a_scope(code=DIGEST))
    assert file.name not in str(refusal.value)


def test_only_fake_gpus_get_the_image_without_cuda_and_the_usual_requests():
    pods = PODS.model_copy(update={"fake_gpu_image": "small"})
    fake = place(pods, POLICY, a_scope({"device": "CPU"}, gpus=1))
    assert (fake.image, fake.gpu_resources) == ("small", {})
    assert place(pods, POLICY, a_scope({"device": "Auto"}, gpus=1)) == pods
    assert place(pods, POLICY, a_scope({"device": "CPU"}, code=DIGEST)) == pods
