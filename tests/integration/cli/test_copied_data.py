"""A copy of a site's file is not another site."""

import pytest

from tests.support.own_code import write_files
from tests.support.runs import fedjob, manifest, write_manifest


def rows(first):
    return "age,dose,died\n" + "".join(
        f"{(30 + n % 47) / 10},{n * 7 % 13},{n % 3 // 2}\n" for n in range(first, first + 90)
    )


def run(folder, name, command=("run", "--dir", "run"), **data):
    groups = [{"name": site, "replicas": 1, "data": {"path": f"{site}.csv"}} for site in ("north", "south")]
    data = {"name": name, "path": "test.csv", "parameters": {"label": "died", "testPath": "test.csv"}, **data}
    job = manifest("copied", rounds=1, model={"name": "logistic"}, data=data, clientGroups=groups)
    return fedjob(*command, write_manifest(folder, job), cwd=folder)


@pytest.mark.parametrize("name", ["csv", "table"])
def test_two_sites_with_identical_files_fail_before_round_1(tmp_path, name):
    write_files(tmp_path, {"north.csv": rows(0), "south.csv": rows(0), "test.csv": rows(200)})
    done = run(tmp_path, name)
    assert done.returncode == 1, done.stderr
    assert "north and south have identical data" in done.stdout + done.stderr
    assert not list(tmp_path.glob("run/aggregator/checkpoints/round-000001*"))


def test_a_partition_gives_each_site_another_part_of_its_copy(tmp_path):
    write_files(tmp_path, {"north.csv": rows(0), "south.csv": rows(0), "test.csv": rows(200)})
    done = run(tmp_path, "csv", partition={"scheme": "IID"})
    assert done.returncode == 0, done.stderr


@pytest.mark.parametrize("has_ages", [False, True])
def test_tables_that_only_spell_out_counts_may_be_equal(tmp_path, has_ages):
    cells = [f"{n // 60},{n % 3 // 2}" + (f",{20 + n % 53}" if has_ages else "") for n in range(120)]
    text = "\n".join(["treated,died" + (",age" if has_ages else ""), *cells])
    write_files(tmp_path, dict.fromkeys(["north.csv", "south.csv"], text))
    done = fedjob("init", "--formula", "died ~ treated", "--table", "north.csv", "--table", "south.csv", cwd=tmp_path)
    assert done.returncode == (1 if has_ages else 0), done.stderr
    assert ("identical data" in done.stderr) == has_ages


@pytest.mark.parametrize("first_in_south", [0, 100])
def test_check_refuses_only_the_tables_that_a_run_would(tmp_path, first_in_south):
    write_files(tmp_path, {"north.csv": rows(0), "south.csv": rows(first_in_south), "test.csv": rows(200)})
    done = run(tmp_path, "table", ["check"])
    assert done.returncode == (0 if first_in_south else 1), done.stderr
    assert ("north and south have identical data" in done.stderr) == (not first_in_south)
