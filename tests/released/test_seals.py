"""A release's masked analysis resumes under a seal, also in a round for which today's code has other sums."""

import json
import runpy
import sys

import pytest

from fedjob._engine.migration import check_movable
from fedjob._errors import ResultError
from fedjob._local.folder import RunFolder
from fedjob_operator._api.spec import ClientGroup
from fedjob_operator._api.status_pods import Images
from fedjob_protocol._codes.reasons import Reason
from tests.released.releases import LAST_OF_FORMAT_1, SINCE_0_5, roughly
from tests.support.builders import CLUSTER, seen, settled

pytestmark = [
    pytest.mark.parametrize("name", ["linear-survey", "linear-census", "poisson-late", "label-late"]),
    pytest.mark.filterwarnings("ignore::fedjob.FedjobWarning"),
]


@pytest.mark.parametrize("release", SINCE_0_5, ids=str)
def test_a_run_with_its_own_parties_gives_the_released_estimates(release, name, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(release.restore(tmp_path / "seals", "seals"))
    monkeypatch.setattr(sys, "argv", ["seals.py", name])
    runpy.run_path("seals.py")
    results = json.loads(capsys.readouterr().out), release.read("seals/expected.json")[name.split("-")[0]]
    today, expected = ({each["term"]: each["estimate"] for each in result["coefficients"]} for result in results)
    assert today == roughly(expected)


@pytest.mark.parametrize("release", [LAST_OF_FORMAT_1], ids=str)
def test_a_run_with_other_sites_is_held(release, name, tmp_path):
    folder = RunFolder(release.restore(tmp_path / "seals", "seals") / name)
    job = folder.load()
    check_movable(folder, job)
    spec = job.spec.model_copy(update={"client_groups": (ClientGroup(name="sites", replicas=3, external={}),)})
    with pytest.raises(ResultError, match=r"was not changed.*finish the run with that release"):
        check_movable(folder, job.model_copy(update={"spec": spec}))


@pytest.mark.parametrize("release", [LAST_OF_FORMAT_1], ids=str)
@pytest.mark.parametrize("suspend", [False, True])
def test_a_job_on_a_cluster_is_held(release, name, suspend, tmp_path):
    job = RunFolder(release.restore(tmp_path / "seals", "seals") / name).load()
    images = Images(client="client:0", aggregator="aggregator:0")
    spec, status = job.spec.model_copy(update={"suspend": suspend}), job.status.model_copy(update={"images": images})

    held, last = settled(job.model_copy(update={"spec": spec, "status": status}), seen().checked(), platform=CLUSTER)

    assert not last.actions
    assert (held.status.reason, held.status.images) == (Reason.OTHER_RELEASE, images)
    assert "its masked sum is sealed" in held.status.message
    assert (held.status.secure_sum, held.status.current_round.number) == (status.secure_sum, status.secure_sum.round)
