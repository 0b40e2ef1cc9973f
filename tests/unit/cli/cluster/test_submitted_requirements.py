"""The job and the archive that `submit` makes of a manifest with requirements, or with code from Git."""

from unittest.mock import Mock

import pytest

from fedjob import ClusterError, ManifestError, UsageError
from fedjob._cluster.code import packing
from fedjob._cluster.code.images import Image
from fedjob._cluster.submission import SubmitOptions, create_job
from fedjob._local.code import Code
from fedjob._manifest.reading import check_document
from tests.support.own_code import write_files
from tests.support.runs import manifest

NEEDS = {"requirements": "env/needs.in"}
GIT = {"git": {"url": "https://git.invalid/a", "commit": "a" * 40, "secretName": "token"}, **NEEDS}


@pytest.fixture
def cluster(monkeypatch):
    """A cluster with stock images, which accepts every job."""
    monkeypatch.setattr(packing, "default_image", lambda *_, **__: Image.STOCK)
    monkeypatch.setattr("fedjob._cluster.submission.check_rights", lambda _: None)
    return Mock(create=Mock(side_effect=lambda _kind, document, **_: document))


def submitted(cluster, folder, files, code=None, trainer="client:Net", **options):
    """Return ``spec.code`` and the sent files."""
    write_files(folder, files)
    group = {"name": "a", "replicas": 1, "trainer": trainer}
    job = check_document(manifest("j", rounds=1, model={"name": "net"}, clientGroups=[group], code=code))
    document = create_job(cluster, job, Code(folder), SubmitOptions(dry_run=True, **options))
    sent = document["metadata"]["annotations"].get("fedjob.dev/code-files", "")
    return check_document(document).spec.code, sent.split()


def test_requirements_are_sent_and_take_the_place_of_an_image(cluster, tmp_path):
    files = {"client.py": "import sklearn, glimmer", "env/needs.in": "scikit-learn\nglimmer-core\n" + "#" * 70_000}
    code, sent = submitted(cluster, tmp_path, files, NEEDS)
    assert (code.requirements, code.torch, code.fallback) == ("env/needs.in", False, False)
    assert code.config_map
    assert sent == list(files)


@pytest.mark.parametrize(("line", "stated"), [("pytorch_lightning", {}), ("einops", {"torch": True})])
def test_requirements_or_the_manifest_can_choose_the_image_with_pytorch(cluster, tmp_path, line, stated):
    code, _ = submitted(cluster, tmp_path, {"client.py": "", "env/needs.in": line}, NEEDS | stated)
    assert code.torch


def test_the_files_that_requirements_read_go_along(cluster, tmp_path):
    project = "[project]\nname = 'nets'\nversion = '1'\n[project.optional-dependencies]\ntrain = ['einops']"
    files = {"client.py": "", "all.txt": "-r base.txt\n-e ./nets[train]", "base.txt": "tqdm"}
    files |= {"nets/pyproject.toml": project, "nets/README.md": ""}
    _, sent = submitted(cluster, tmp_path, files | {"notes.txt": ""}, {"requirements": "all.txt"})
    assert sent == sorted(files)


def test_a_trainer_may_come_from_a_requirement(cluster, tmp_path):
    code, sent = submitted(cluster, tmp_path, {"env/needs.in": "our-nets"}, NEEDS, trainer="our_nets.small:Net")
    assert (code.groups, sent) == (("a",), ["env/needs.in"])


@pytest.mark.parametrize(
    ("line", "has_torch"),
    [
        ("import os, torch.nn", True),
        ("def f():\n    from lightning import Trainer", True),
        ("from fedjob_client import torch", True),
        ("import torchless  # not torch", False),
    ],
)
def test_an_import_in_any_sent_file_chooses_the_image_with_pytorch(cluster, tmp_path, line, has_torch):
    code, _ = submitted(cluster, tmp_path, {"client.py": "import nets.wide", "nets/wide.py": line})
    assert code.torch is has_torch


def test_a_file_that_the_pods_would_refuse_is_refused_here(cluster, tmp_path):
    with pytest.raises(ManifestError, match=r"line 2: .* must be like https://HOST/PATH"):
        submitted(cluster, tmp_path, {"client.py": "", "env/needs.in": "a\n--extra-index-url x"}, NEEDS)
    with pytest.raises(UsageError, match="requirements needs its file"):
        create_job(cluster, check_document(_job(NEEDS)), Code(tmp_path), SubmitOptions(code=False))


def test_an_image_goes_to_the_sites_of_a_job_without_pods_and_needs_a_digest(cluster, tmp_path, monkeypatch):
    monkeypatch.setattr("fedjob._cluster.submission._check_federation", lambda *_: None)
    write_files(tmp_path, {"client.py": "import glimmer"})
    sites = {"name": "sites", "trainer": "client:Net", "external": {"federation": "heart"}, "gpus": 1}

    def images(image):
        job = check_document(manifest("j", rounds=1, model={"name": "net"}, clientGroups=[sites]))
        spec = create_job(cluster, job, Code(tmp_path, goes_to_sites=True), SubmitOptions(dry_run=True, image=image))[
            "spec"
        ]
        return [group.get("image") for group in spec["clientGroups"]], spec["code"]["groups"]

    pinned = f"unet@sha256:{'a' * 64}"
    assert images(pinned) == ([pinned], ["sites"])
    with pytest.raises(ManifestError, match="must be NAME@sha256:DIGEST"):
        images("unet:1")


def _job(code):
    group = {"name": "a", "replicas": 1, "trainer": "client:Net"}
    return manifest("j", rounds=1, model={"name": "net"}, clientGroups=[group], code=code)


def test_a_job_with_code_from_git_is_sent_as_it_is(cluster, tmp_path):
    code, sent = submitted(cluster, tmp_path, {"client.py": "import glimmer"}, GIT)
    assert (code, sent) == (check_document(_job(GIT)).spec.code, [])
    with pytest.raises(UsageError, match=r"the pods fetch spec\.code\.git"):
        submitted(cluster, tmp_path, {}, GIT, include=("client.py",))


def test_a_cluster_that_would_drop_the_commit_gets_no_job(cluster, tmp_path):
    cluster.create.side_effect = ClusterError('strict decoding error: unknown field "spec.code.git"')
    with pytest.raises(ClusterError, match="upgrade the chart"):
        create_job(cluster, check_document(_job(GIT)), Code(tmp_path))
    assert [call.kwargs for call in cluster.create.call_args_list] == [{"dry_run": True}]
