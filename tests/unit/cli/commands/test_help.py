"""``fedjob --help`` is fast, and the examples in the help texts are valid."""

import shlex
import subprocess
import sys
from pathlib import Path

from click.testing import CliRunner

from fedjob.__main__ import cli
from fedjob._cli.commands import init_help
from fedjob_agent._commands.help import TASKS as CLIENT_TASKS
from fedjob_agent._commands.program import main as client
from fedjob_protocol._runtime import process
from fedjob_protocol._runtime.process import INSECURE_VARIABLE


def test_the_command_line_imports_no_large_library():
    program = "import sys, fedjob.__main__; sys.exit(sorted({'pydantic', 'rich', 'aiohttp', 'numpy'} & {*sys.modules}))"
    done = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=False)
    assert done.stderr == "[]\n"


def test_the_help_of_init_has_every_option_and_valid_examples(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for name in ("a", "b", "a.csv", "b.csv", "my-app"):
        Path(name).mkdir()
    init = cli.commands["init"]
    text = CliRunner().invoke(cli, ["init", "--help"]).output
    assert all(option.opts[-1] in text for option in init.params[1:])
    for task in init_help.TASKS:
        assert f"{task.title}:\n  $ fedjob init {task.example}\n" in text
        assert not init.make_context("init", shlex.split(task.example)).args


def test_every_command_of_the_client_has_a_task_with_a_valid_example():
    listed = [name for _, _, names in CLIENT_TASKS for name in names]
    assert sorted(listed) == sorted(name for name in client if not name.startswith("-"))
    for _, example, _ in CLIENT_TASKS:
        client.parse_args(example, exit_on_error=False)


def test_the_insecure_address_variable_matches_the_programs():
    assert INSECURE_VARIABLE == process.INSECURE_VARIABLE
