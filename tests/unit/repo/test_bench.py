"""Every benchmark can be started, and the documentation names no other."""

import json
import re
import sys
from argparse import Namespace
from dataclasses import replace

import pytest

from bench.__main__ import discover, main
from bench.simulation import mcmahan, simulation, systems
from bench.simulation.experiment import Experiment, Outcome
from bench.suite import MEASUREMENTS
from fedjob._manifest.reading import load_manifest
from tests.support.repository import pages

NAMES = [*MEASUREMENTS, *discover()]
OPTIONAL = {"flwr", "pandas", "sklearn", "torch"}


@pytest.fixture(autouse=True)
def _restore_arguments(monkeypatch):
    monkeypatch.setattr(sys, "argv", list(sys.argv))


def test_the_list_describes_each_benchmark_once(capsys):
    main(["--list"])
    listed = re.findall(r"^  (\S+) +\S", capsys.readouterr().out, re.MULTILINE)
    assert sorted(listed) == sorted(set(NAMES))


@pytest.mark.slow
@pytest.mark.parametrize("name", NAMES)
def test_a_benchmark_prints_its_help(name, capsys):
    try:
        with pytest.raises(SystemExit, match=r"^0$"):
            main([name, "--help"])
    except ModuleNotFoundError as error:
        if error.name not in OPTIONAL:
            raise
        pytest.skip(f"needs {error.name}")
    assert capsys.readouterr().out.startswith("usage: ")


def test_the_suite_takes_its_released_flags(capsys):
    with pytest.raises(SystemExit, match=r"^0$"):
        main(["--help"])
    assert {"--only", "--quick", "--json", "--folder"} <= set(capsys.readouterr().out.split())


def test_an_unknown_name_is_refused():
    with pytest.raises(SystemExit, match=r"no benchmark 'speed'.*--list"):
        main(["speed"])


@pytest.mark.costly
def test_the_documentation_names_only_listed_benchmarks(capsys):
    text = "\n".join(page.read_text(encoding="utf-8") for page in pages())
    commands = re.findall(r"-m bench\b(?: ([a-z][\w-]*))?([^`\n]*)", text)
    named = {name for name, _ in commands if name}
    assert named
    assert named <= set(NAMES)
    for name, arguments in commands:
        if parts := set(re.findall(r"--only ([a-z][\w-]*)", arguments)):
            with pytest.raises(SystemExit, match=r"^0$"):
                main([*name.split(), "--help"])
            assert parts <= set(re.findall(r"--only \{(.*?)\}", capsys.readouterr().out)[0].split(","))
    assert re.findall(r"python bench/\S+", text) == []


@pytest.mark.parametrize(
    "experiment",
    [
        Experiment(work="small", clients=1000, per_round=50, rounds=3),
        Experiment(work="logistic", clients=10_000, per_round=100, rounds=3),
        Experiment(work="mcmahan", clients=100, per_round=10, rounds=3, images="/images", partition="Shards"),
    ],
    ids=lambda experiment: experiment.work,
)
def test_a_simulation_is_a_valid_job_on_the_given_hosts(experiment, tmp_path):
    (tmp_path / "job.yaml").write_text(json.dumps(systems.manifest(experiment, hosts=3)), encoding="utf-8")
    (group,) = load_manifest(tmp_path / "job.yaml", ()).spec.client_groups
    assert len(range(0, group.replicas, group.clients_per_pod)) == 3


def test_contenders_alternate_and_sampled_runs_are_not_timed():
    calls = []

    def contender(name):
        def run(experiment, *, sample=False):
            calls.append(f"{name}{experiment.seed}")
            return Outcome(ends=(9, 18) if sample else (1, 3), seconds=0, accuracy={}, memory=5_000_000 * sample)

        return Namespace(run=run), Experiment(work="small", clients=2, per_round=1, rounds=2)

    first, _ = simulation.alternate({name: contender(name) for name in "ab"}, Namespace(pairs=2, quick=True))
    assert " ".join(calls) == "a0 b0 a0 a0 b0 b0 b1 b1 a1 a1"
    assert (first.start().values, first.per_round().values, first.memory().values) == ((1, 1), (2, 2), (5, 5))


def seeds(curve, spreads):
    """Return three runs whose accuracies have the given means and spreads."""
    points = list(enumerate(zip(curve, spreads, strict=True), 1))
    return [
        Outcome(ends=(1, 2), seconds=3, accuracy={number: mean + side * spread for number, (mean, spread) in points})
        for side in (-0.5, 0, 0.5)
    ]


@pytest.mark.costly
@pytest.mark.parametrize(
    ("other", "agrees"),
    [((0.35, 0.805), True), ((0.6, 0.8), False), ((0.3, 0.77), False)],
    ids=["within the spread", "apart at first", "apart at the end"],
)
def test_curves_agree_only_within_the_spread_of_the_seeds(other, agrees, tmp_path):
    runs = {"ours": seeds((0.3, 0.8), (0.1, 0.01)), "theirs": seeds(other, (0.1, 0.01))}
    comparison = mcmahan.Comparison("IID", runs)
    assert json.loads(json.dumps(comparison.document()))["agrees"] is agrees
    assert ("DO NOT AGREE" not in comparison.text()) is agrees
    mcmahan.plot([comparison], tmp_path / "curves.png")
    assert (tmp_path / "curves.png").read_bytes().startswith(b"\x89PNG")


def test_each_form_of_fedjob_is_compared_with_the_peer():
    runs = {name: seeds((0.3, last), (0.1, 0.01)) for name, last in (("loop", 0.8), ("vectors", 0.7), ("peer", 0.8))}
    runs["vectors"] = [replace(run, ends=(1, 1.25)) for run in runs["vectors"]]
    comparison = mcmahan.Comparison("IID", runs)
    assert [check.value for check in comparison.ratios()] == [1, 0.25]
    assert [check.is_met for check in comparison.checks()] == [True, True, True, False]


def test_one_seed_gives_no_verdict():
    one = seeds((0.3, 0.8), (0.1, 0.01))[:1]
    assert "no verdict" in mcmahan.Comparison("IID", {"ours": one, "theirs": one}).text()


def test_missing_images_name_the_package(tmp_path):
    with pytest.raises(SystemExit, match="dataset-fashion-mnist"):
        main(["mcmahan", "--data", str(tmp_path)])
