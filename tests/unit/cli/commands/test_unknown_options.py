"""An unknown option that names a field of the manifest gets advice that works."""

import pytest
from click.testing import CliRunner

from fedjob.__main__ import cli
from tests.support.repository import ROOT

MANIFEST = str(ROOT / "examples/01-minimal.yaml")


def refusal(option):
    done = CliRunner().invoke(cli, ["run", MANIFEST, *option.split()])
    assert done.exit_code == 2
    return done.stderr


@pytest.mark.parametrize(
    ("option", "change"),
    [
        ("--rounds=30", "spec.rounds=30"),
        ("--lr 0.1", "spec.training.learningRate=0.1"),
        ("--num-clients 3", "spec.clientGroups[0].replicas=3"),
        ("--model mlp", "spec.model.name=mlp"),
        ("--strategy Median", "spec.strategy.name=Median"),
        ("--optimizer SGD", "spec.training.optimizer.name=SGD"),
    ],
)
def test_the_advice_gives_a_valid_manifest(option, change):
    assert refusal(option).endswith(f"use --set {change}\n")
    done = CliRunner().invoke(cli, ["validate", MANIFEST, "--set", change])
    assert done.exit_code == 0, done.output


@pytest.mark.parametrize("option", ["--validation Apparent", "--privacy on", "--client-groups 2"])
def test_no_single_value_is_advised_for_a_mapping(option):
    assert "To set this field" not in refusal(option)
