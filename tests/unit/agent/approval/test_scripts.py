"""A site runs a script only with the arguments that it has listed or approved, and only the file that it has read."""

import pytest

from fedjob_agent._member.auditor import asked_subject
from fedjob_agent._policy.manifest import decisions
from fedjob_client._lifecycle.source_code import read_script
from fedjob_client._policy.mandate import state_name
from fedjob_client.errors import RefusedError
from fedjob_protocol._policy.script_commands import entry_problem
from fedjob_protocol._user_code.scripts import find_script
from tests.support.bundles import digest_of, pack
from tests.support.runs import manifest, write_manifest
from tests.support.script_project import a_script_project
from tests.unit.agent.approval.hospital import an_analysis


def a_script(**changes):
    return an_analysis(**{"trainer": "src/train.py", "data": {"name": "patients"}} | changes)


def bringing(files, **changes):
    archive = pack({name: text.encode() for name, text in files.items()})
    return {"analysis": a_script(code=digest_of(archive), **changes), "archive": archive}


@pytest.mark.costly
@pytest.mark.parametrize(
    ("listed", "job", "is_allowed"),
    [
        ("src/train.py", {}, True),
        ("src/train.py", {"args": ["--data", "other"]}, False),
        ("src/train.py", {"args": [""]}, False),
        ("src/train.py", {"torchrun_processes": 1}, False),
        ("train.py", {}, False),
        ('src/train.py  --name "a b"', {"args": ["--name", "a b"]}, True),
        ('src/train.py --name "a b"', {"args": ["--name", "a", "b"]}, False),
        ("src/train.py --anonymise", {}, False),
        ("src/train.py *", {"args": ["a"]}, False),
        ("torchrun --nproc_per_node=2 src/train.py", {"torchrun_processes": 2}, True),
        ("torchrun --nproc_per_node=2 src/train.py", {"torchrun_processes": 3}, False),
        ("torchrun --nproc_per_node=2 src/train.py", {"torchrun_processes": 2, "nodes": 2}, False),
        ("torchrun --nnodes 2 --nproc_per_node=2 src/train.py", {"torchrun_processes": 2, "nodes": 2}, True),
    ],
)
def test_a_policy_allows_exactly_the_listed_command(site, listed, job, is_allowed):
    site.edit(trainers=[listed], approval="Policy")
    assert site.announce(a_script(**job)).startswith("Approved" if is_allowed else "Refused: trainers: ")


def test_the_check_of_a_manifest_sees_the_arguments(site, tmp_path):
    site.edit(trainers=["train.py"], approval="Policy")
    groups = [{"name": "a", "trainer": "train.py"}, {"name": "b", "trainer": "train.py", "args": ["other"]}]
    file = write_manifest(tmp_path, manifest("j", model={"name": "m"}, data={"name": "patients"}, clientGroups=groups))
    assert [isinstance(answer, RefusedError) for *_, answer in decisions(site.policy, file)] == [False, True]


def test_the_check_of_a_manifest_sees_the_nodes_with_a_process_for_each_gpu(site, tmp_path):
    site.edit(trainers=["train.py", "torchrun --nnodes 2 --nproc-per-node 4 train.py"], approval="Policy")
    groups = [{"name": f"g{nodes}", "trainer": "train.py", "gpus": 4, "nodes": nodes} for nodes in (1, 2, 3)]
    file = write_manifest(tmp_path, manifest("j", model={"name": "m"}, data={"name": "patients"}, clientGroups=groups))
    assert [isinstance(answer, RefusedError) for *_, answer in decisions(site.policy, file)] == [False, False, True]


def test_a_person_approves_the_file_with_its_arguments(site):
    site.edit(code="Ask", approval="Policy", trainers=["src/train.py"])
    files = {"src/train.py": "import beside", "src/beside.py": "import numpy"}
    command = {"args": ["--data", "a\u202e"], "torchrun_processes": 2}
    job = bringing(files, **command)
    assert site.announce(**job).startswith("AwaitingApproval")
    text = site.show()
    for part in ('["--data", "a\\u202e"]', "with 2 processes", "comes from these files", "name: numpy", "withholds"):
        assert part in text
    assert site.approve() == "Approved"
    audited = asked_subject(site.mandate.config)["analysis"]
    assert (audited["args"], audited["torchrunProcesses"]) == (command["args"], 2)
    for change in ({"args": ["--data", "b"]}, {"torchrun_processes": 3}, {"nodes": 2}):
        other = bringing(files, **command | change)
        assert site.announce(**other) == "AwaitingApproval: the analysis has changed since its approval"
        assert state_name(other["analysis"].config) != state_name(job["analysis"].config)


@pytest.mark.parametrize(
    ("files", "changes", "problem"),
    [
        ({"other.py": ""}, {"args": ["--data", "other"]}, "trainers: "),
        ({"src/train.py": ""}, {"trainer": "timeit.py"}, "trainers: "),
        ({"src/Train.py": ""}, {}, "would run in place of"),
        ({"src/train.py": "", "src/numpy.py": ""}, {}, "module 'numpy' already"),
        ({"src/train.py": "if __name__ == '__main__': import lacking"}, {}, "imports lacking,"),
        ({"src/train.py": "def ("}, {}, "is not valid"),
    ],
)
def test_sent_code_allows_no_more_than_it_shows(site, files, changes, problem):
    site.edit(code="Ask", trainers=["src/train.py"])
    answer = site.announce(**bringing(files, **changes))
    assert answer.startswith("Refused")
    assert problem in answer


def test_no_path_leaves_the_folders_of_the_code(tmp_path):
    file = a_script_project(tmp_path) / "src/run-walk.py"
    assert find_script("src/run-walk.py", str(tmp_path)) == file
    for path in (str(file), "../src/run-walk.py"):
        assert find_script(path, str(tmp_path / "settings")) is None
        assert "PYTHONPATH" in entry_problem(path)
        with pytest.raises(ValueError, match="trainer"):
            a_script(trainer=path)


def test_the_fingerprint_covers_the_script_and_its_neighbours(tmp_path):
    assert read_script(a_script_project(tmp_path) / "src/run-walk.py").digests.keys() == {"__main__", "stepping"}
