"""Before a local job starts, its user learns which of the files that it names the clients do not get."""

import json

import pytest

from fedjob import FedjobWarning
from fedjob._local.code import Code
from fedjob._manifest.checks import check_here, workspace_of
from fedjob._manifest.reading import check_document
from tests.support.own_code import write_files
from tests.support.runs import manifest

FILES = dict.fromkeys(["conf/a.yaml", "start.pt", "rows-0.csv", "src/words.txt", "env/pyvenv.cfg", "nets/a.py"], "")


def a_job(folder, source="", args=(), parameters=None, **spec):
    write_files(folder, FILES | {"src/train.py": "import helper", "src/helper.py": source})
    group = {"name": "a", "replicas": 1, "trainer": "src/train.py", "args": list(args)}
    model = {"name": "own", "parameters": parameters or {}}
    return check_document(manifest("j", rounds=1, model=model, clientGroups=[group], **spec))


@pytest.mark.parametrize(
    ("naming", "path"),
    [
        ({"source": "if exists('./start.pt'): pass"}, "start.pt"),
        ({"source": "main(config_path='../conf')"}, "conf"),
        ({"source": "Path(__file__).with_name('words.txt')"}, "src/words.txt"),
        ({"source": "glob('rows-*.csv')"}, "rows-*.csv"),
        ({"args": ["--settings=conf/a.yaml"]}, "conf/a.yaml"),
        ({"parameters": {"config": {"weights": "start.pt"}}}, "start.pt"),
    ],
)
def test_a_warning_gives_the_inputs_that_settle_it(tmp_path, naming, path):
    with pytest.warns(FedjobWarning, match="the clients do not get") as issued:
        check_here(a_job(tmp_path, **naming), tmp_path, Code(tmp_path))
    assert str(issued[0].message).endswith(f"inputs: {json.dumps([path])}")
    check_here(a_job(tmp_path, **naming, inputs=[path]), tmp_path, Code(tmp_path))


def test_code_data_environments_and_other_words_give_no_warning(tmp_path):
    source = "WORDS = 'nets', 'rows-0.csv', 'env', 'loss', '*', '.', '', '/', 'a\\0b'"
    check_here(a_job(tmp_path, source, data={"name": "own", "path": "rows-0.csv"}), tmp_path, Code(tmp_path))


@pytest.mark.parametrize(("release", "is_whole"), [(None, True), ("0.6.0", True), ("0.7.0", False)])
def test_a_run_that_an_earlier_release_has_begun_keeps_all_files(tmp_path, release, is_whole):
    job = a_job(tmp_path)
    rounds = job.status.rounds.model_copy(update={"committed": 2})
    job = job.model_copy(update={"status": job.status.model_copy(update={"rounds": rounds, "accepted_by": release})})
    names = [entry.name for entry in workspace_of(job, tmp_path, str(tmp_path)).entries()]
    assert ("start.pt" in names) == is_whole
