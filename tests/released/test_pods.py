"""A job whose sites trained in pods goes on with the state that those have left."""

import tempfile
from pathlib import Path

import pytest
from filelock import FileLock

import fedjob
from tests.released.federation import Federation
from tests.released.releases import SINCE_0_5, roughly
from tests.support.federations import CLIENT, Daemon
from tests.support.pod_sites import PodConsortium
from tests.support.site_cluster import SiteCluster


@pytest.mark.slow_except("0.6.0")
@pytest.mark.parametrize("release", SINCE_0_5, ids=str)
def test_an_interrupted_job_ends_with_the_model_of_an_undisturbed_one(release, tmp_path):
    folder = release.restore(tmp_path / "pods", "pods")
    port = FileLock(Path(tempfile.gettempdir(), f"fedjob-test-port-{Federation.port}.lock"))
    with port, PodConsortium(folder, url=f"https://localhost:{Federation.port}") as heart:
        assert heart.hub
        for site in ("north", "south", "east"):
            heart.clusters[site] = heart.enter_context(SiteCluster(folder / f"cluster-{site}"))
            pods = {"FEDJOB_PODS": ""} if site == "east" else heart.clusters[site].variables()
            heart.agents[site] = heart.enter_context(Daemon(folder / site, CLIENT, "join", "--state-dir=state", **pods))
        heart.command("resume", "interrupted")
        assert heart.clusters["north"].trainers()

    model = fedjob.open(heart.home / "interrupted").model()
    assert model["w"].tolist() == roughly(release.read("pods/expected.json")["model"])
