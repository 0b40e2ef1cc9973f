"""Stop a federation whose sites train in pods. The recording runs this file among the release's own tests."""

import os
import shutil
from pathlib import Path

import fedjob
from tests.integration.federation.jobs import training
from tests.released.federation import Federation
from tests.released.recording.federation import remove_transient_files
from tests.released.recording.folders import finish
from tests.released.releases import PLACEHOLDER
from tests.support.pod_sites import PodConsortium


def job(name):
    spec = {"data": {"name": "patients"}, "privacy": {"secureAggregation": {}}, "evaluation": {"modes": []}}
    return training(name, rounds=4, trainer="site_script.py", model={"name": "own"}, **spec)


def test_record():
    folder = Path(os.environ["RECORD_TO"])
    with PodConsortium(folder, url=f"https://localhost:{Federation.port}") as heart:
        shutil.copy(Path(os.environ["RECORD_PROGRAMS"], "site_script.py"), heart.home)
        heart.add_sites({"north": {}, "south": {}, "east": None})
        heart.complete(heart.approved(job("whole")))
        model = fedjob.open(heart.home / "runs/whole").model()["w"].tolist()
        (folder / "north/hold-3").touch()
        run = heart.approved(job("interrupted"))
        run.wait_until((folder / "north/held").exists, "north's third training")
        assert len(heart.clusters["north"].trainers()) == 2
    (heart.home / "runs/interrupted").rename(heart.home / "interrupted")
    for name in ("hold-3", "held"):
        (folder / "north" / name).unlink()
    for cluster in folder.glob("cluster-*"):
        shutil.rmtree(cluster, ignore_errors=True)
    for file in folder.rglob("mandate.json"):
        file.write_text(file.read_text().replace(str(folder), PLACEHOLDER))
    remove_transient_files(folder)
    finish(folder, {"model": model})
