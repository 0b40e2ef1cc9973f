"""URLs that are refused before anything is read or written."""

import subprocess
import sys
from pathlib import Path

import pytest
from click.testing import CliRunner

import fedjob
from fedjob.__main__ import cli
from fedjob._local.locations import local_path, location
from fedjob_agent._policy.policy_file import read_site
from fedjob_client.errors import SettingsError
from fedjob_protocol._storage.object_urls import url_problem


@pytest.mark.parametrize("text", ["a.csv", "C://data", "in/http://a", "s3://b", "gs://b/a/", "az://b/a b@c.csv"])
def test_paths_and_good_urls_have_no_problem(text):
    assert url_problem(text) is None


@pytest.mark.parametrize(
    "url",
    ["ftp://hush/a", "s3:///hush", "s3://id:hush@b/a", "s3://id:a/hush@b/a", "az://b/a?sig=hush", "gs://b/../hush"],
)
def test_a_wrong_url_is_refused_without_being_quoted(url):
    with pytest.raises(fedjob.UsageError) as argument:
        location(url)
    Path("site.yaml").write_text(f"data: {{patients: {{path: '{url}'}}}}")
    with pytest.raises(SettingsError) as policy:
        read_site(Path("site.yaml"))
    assert "hush" not in f"{argument.value} {policy.value}"


@pytest.mark.parametrize(
    ("line", "words"),
    [
        ("run job.yaml --dir s3://b/run", "s3:// cannot be used here"),
        ("run job.yaml --tensorboard gs://b/events", "gs:// cannot be used here"),
        ("partition job.yaml --plot az://b/a.png", "az:// cannot be used here"),
        ("init s3://b/job.yaml", "s3:// cannot be used here"),
        ("rounds s3://b/run", "s3:// cannot be used here"),
        ("model pull ./run --file ftp://b/a", "ftp:// is not supported"),
        ("report ./run --file s3://b/reports/", "add the name of the file"),
    ],
)
def test_a_command_refuses_a_url_that_it_cannot_use(tmp_path, line, words):
    done = CliRunner().invoke(cli, line)
    assert done.exit_code == 2
    assert words in done.output
    assert not any(tmp_path.iterdir())


@pytest.mark.parametrize("parse", [location, local_path])
def test_a_url_inside_a_path_object_does_not_become_a_folder(parse):
    with pytest.raises(fedjob.UsageError, match="lost a slash"):
        parse(Path("s3://b/a"))


def test_the_client_can_be_forked_after_its_imports():
    code = "import sys, fedjob_client.app; sys.exit('obstore' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0
