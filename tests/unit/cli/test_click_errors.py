"""Errors in programs that use click themselves."""

import pickle

import click
from click.testing import CliRunner

import fedjob


def test_an_error_ends_the_command_of_another_program_with_its_text_and_exit_code():
    @click.command()
    def own():
        raise fedjob.UsageError("no job", remedy="Name one.")

    done = CliRunner().invoke(own)
    assert (done.exit_code, done.stderr) == (2, "fedjob: no job\nName one.\n")


def test_the_text_of_an_error_has_all_parts_also_after_pickling():
    error = fedjob.ProgramError("it failed", remedy="Correct it.", traceback="line 3", exit_code=5)
    for each in (error, pickle.loads(pickle.dumps(error))):
        assert (str(each), each.message, each.exit_code) == ("it failed\nCorrect it.\nline 3", "it failed", 5)
