"""Every released import path works."""

import errno
import importlib
import pickle
import socket
import subprocess
import sys

import pytest
from fedjob_protocol.threaded_server import Handler, ThreadedServer

from fedjob_protocol.config import DataConfig
from tests.released.modules import lost_names
from tests.support.kubectl import command
from tests.support.repository import ROOT


def test_every_released_function_and_class_is_imported_by_its_old_path(release):
    assert list(lost_names(release, of_adapters=False)) == []


def test_a_renamed_module_is_the_same_object():
    assert importlib.import_module("fedjob_client.gpu") is importlib.import_module("fedjob_client.cuda.driver")


@pytest.mark.parametrize("name", ["_watched\nWatchedConfig", "_watched\n_WatchedData", "_library_seeds\n_Provisional"])
def test_a_stored_trainer_finds_the_private_classes_that_it_can_hold(name):
    assert isinstance(pickle.loads(f"cfedjob_client.{name}\n.".encode()), type)


def test_a_file_that_an_earlier_installation_has_left_is_not_loaded(tmp_path):
    (tmp_path / "errors.py").write_text("raise SystemExit('outdated')")
    program = "import fedjob_protocol as p; p.__path__.append('.'); import fedjob_protocol.errors as e; print(e)"
    assert "fedjob_protocol._codes.errors" in command(sys.executable, "-c", program, cwd=tmp_path)


def test_a_program_written_against_the_release_runs(tmp_path):
    program = f"""
import os, pathlib
from fedjob import CommandError, describe, manifest
from fedjob.folder import RunFolder
from fedjob.run import RunOptions, run
from fedjob_protocol.forkserver import ForkServer

file, folder = pathlib.Path({str(ROOT / "examples/01-minimal.yaml")!r}), pathlib.Path("run")
unset = dict(resume=False, events=None, mlflow=None, listen=None, run_config=(), opens_page=False)
assert run(RunOptions(file=file, overrides=("spec.rounds=1",), folder=folder, **unset), ForkServer(os.environ)) == 0
describe.describe("run", kubectl=None)
try:
    manifest.load_manifest(file, ["spec.rounds=0"])
except CommandError as error:
    print(RunFolder(folder).load().status.phase, error.exit_code, error.message)
"""
    assert command(sys.executable, "-c", program, cwd=tmp_path).endswith("Complete 2 spec.rounds: 0 is less than 1\n")


def test_an_old_module_runs_as_a_program():
    done = subprocess.run([sys.executable, "-m", "fedjob_client.trial"], capture_output=True, text=True, check=False)
    assert "start this program with: fedjob try" in done.stderr


def test_a_command_error_prints_itself(capsys):
    importlib.import_module("fedjob").CommandError("no job").show()
    assert capsys.readouterr().err == "fedjob: no job\n"


def test_the_line_limit_of_tables_can_be_imported():
    assert importlib.import_module("fedjob_client.data.table").MAX_LINE == 1 << 20


def test_the_released_table_reads_a_file_as_its_model_needs_it(tmp_path):
    released = importlib.import_module("fedjob_client.tables.site_table").SiteTable
    file = tmp_path / "rows.csv"
    file.write_text("x,y\n" + "".join(f"{row % 7},{row % 2}\n" for row in range(40)))
    data = DataConfig(name="table", path=str(file), parameters={"label": "y"})
    tables = [released(data, "logistic"), released(data, model="trees")]
    assert [table.keeps_gaps for table in tables] == [False, True]
    assert all(isinstance(table, released) for table in tables)


def test_a_busy_port_is_an_os_error():
    with socket.create_server(("127.0.0.1", 0)) as busy, pytest.raises(OSError, match="--port") as raised:
        ThreadedServer(busy.getsockname(), Handler)
    assert raised.value.errno == errno.EADDRINUSE
