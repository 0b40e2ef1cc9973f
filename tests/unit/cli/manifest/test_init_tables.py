"""``fedjob init --table``: names, quoting and wrong usage."""

import re
import shlex
from pathlib import Path

import pytest
from hypothesis import example, given
from hypothesis import strategies as st
from pydantic import TypeAdapter

from fedjob._manifest.site_names import group_names, site_of
from fedjob._manifest.writing import manifest_text
from fedjob_operator._api.types import Label
from fedjob_protocol._storage.yaml_files import read_documents
from fedjob_workloads._studies.drafting.document import has_single_effect
from fedjob_workloads._studies.schemas.parameters import StudyParameters
from fedjob_workloads._tables.cli.recode_hints import with_recode_hints
from fedjob_workloads._tables.survey.warnings import far, missing_code
from tests.integration.steering import invoke

NOISE = " ".join(
    f"--set spec.privacy.differential.{each}" for each in ("unit=Record", "noiseMultiplier=1", "maxEpsilon=3")
)


def test_groups_are_named_after_their_files_or_folders():
    files = ["St. Görans (2).xlsx", "2024.csv", "北京.csv", "a.csv", "A.xlsx"]
    assert group_names([*map(Path, files)]) == ["st-gorans-2", "site-2024", "site", "a", "a-2"]
    assert group_names([Path("north/data.csv"), Path("south/data.csv")]) == ["north", "south"]
    assert group_names([*map(Path, ["a.csv.gz", "b.parquet/", "c/"])]) == ["a", "b", "c"]


@pytest.mark.parametrize(
    ("terms", "expected"),
    [
        ("Arm + age", True),
        (".", True),
        ('relevel(arm, ref = "b") + age', True),
        ('relevel(factor(arm), ref = "2")', True),
        ("factor(arm, levels = c(2, 1))", True),
        ("factor(arm) * age", False),
        ("log(arm)", False),
        (". - arm", False),
        ("arm * age", False),
        ("arm + I(arm^2)", False),
        ("age", False),
    ],
)
def test_sites_are_compared_by_a_plain_main_effect_only(terms, expected):
    assert has_single_effect(StudyParameters(formula=f"y ~ {terms}", by="arm")) is expected


@pytest.mark.costly
@given(st.lists(st.text() | st.text("a2-", max_size=60), max_size=5))
def test_names_of_groups_are_valid_and_distinct(stems):
    names = group_names([Path(f"{stem}.csv") for stem in stems * 2])
    assert len(TypeAdapter(set[Label]).validate_python(names)) == 2 * len(stems)


@given(st.lists(st.text()))
@example(["y", "No", "null", "1e3", "0o7", "a: b", "#", "x\nspec: 1", "x\u2028y\x85z", "*a", "<<", "long " * 60])
def test_text_stays_text_in_values_and_comments(texts):
    document = {"spec": {"ignore": texts}}
    assert read_documents(manifest_text(document, texts, texts)) == [document]


@pytest.mark.costly
@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("--label y", "--table FILE"),
        ("--table a.csv", "--label COLUMN"),
        ("--table a.csv --formula y~x --label y", "--label cannot be combined with --formula"),
        ("--table a.csv --label y --by x", "--by needs a formula"),
        ("--table a.csv --time-grid 0", "--time-grid needs a formula"),
        ("--table a.csv --formula y~x+", "spec.strategy.parameters.formula: "),
        ("--table a.csv --formula y~x --model cox", "spec.strategy.parameters: the model cox"),
        ("--table a.csv --formula y~x --set spec.data.parameters.heldOut=0.1", "heldOut: a formula"),
        (f"--table a.csv --formula y~x {NOISE}", "differential privacy rules them out"),
        ("--table a.csv --formula y~x --recode x", "lacks a column or its rules"),
        ("--table a.csv --formula y~x --recode x={", "write it as"),
        ("--table a.csv --formula y~x --recode x={} --recode x={}", "twice"),
        ("--table a.csv --formula y~x --recode c:x={}", "there is no site 'c'"),
        ("--table a.csv --time t", "--event COLUMN"),
        ("--table a.csv --table ./a.csv --label y", "twice"),
        ("--table a.csv --table b.csv --label y --clients 3", "divides one table"),
        ("--table c.csv --label y", "does not exist"),
        ("--table a.csv b.csv --label y", "b.csv already exists; if it is a table, put --table before it"),
        ("--table a.csv b.csv --label y --force", "--force replaces only a manifest"),
        ("a.csv --force", "--force replaces only a manifest"),
        ("--table a.csv b.csv c.csv --label y", "put --table before each table"),
        ("--table a.csv --formula y~x --recode a:x={} --recode a.csv:x={}", "twice"),
        ("--table a.csv --label y absent/job.yaml", "no folder absent"),
        ("--table a.csv --label y --flower .", "cannot be combined"),
    ],
)
def test_wrong_usage_writes_nothing(tmp_path, arguments, message):
    for name in ("a.csv", "b.csv"):
        (tmp_path / name).touch()
    done = invoke("init", *arguments.split(), cwd=tmp_path)
    assert (done.exit_code, message in done.stderr) == (2, True), done.stderr
    assert {path.name: path.read_text() for path in tmp_path.iterdir()} == {"a.csv": "", "b.csv": ""}


def test_a_site_can_be_named_as_its_file_unless_that_is_ambiguous():
    tables = [*map(Path, ["in/Köln.csv", "A.csv", "A.xlsx", "a.sav"])]
    names = {"Köln": "koln", "Köln.csv": "koln", "in/Köln.csv": "koln", "A.xlsx": "a-2", "A": "A", "a": "a"}
    assert {name: site_of(name, tables) for name in names} == names


@pytest.mark.slow
@pytest.mark.parametrize(
    ("outcome", "expected"),
    [
        ("ordered(pain)", "the model is ordinal, as "),
        ("I(pain == 2)", "the event is I(pain == 2)\n"),
        ("ache", "set parameters with --recode (as in"),
    ],
)
def test_init_explains_the_outcome(tmp_path, outcome, expected):
    (tmp_path / "Köln.csv").write_text("Schmerz,dose\n" + "".join(f"{at % 3},{at % 11}\n" for at in range(60)))
    options = ("--table", "Köln.csv", "--recode", "Köln:pain={from: Schmerz}")
    done = invoke("init", "--formula", f"{outcome} ~ dose", *options, cwd=tmp_path)
    assert expected in done.stdout + done.stderr
    if outcome != "ache":
        assert "site koln: 60 analysed rows" in (tmp_path / "job.yaml").read_text()


@pytest.mark.slow
@pytest.mark.parametrize("setting", ["updateType=Int8", "mixedPrecision=BFloat16"])
def test_a_setting_that_the_chosen_model_refuses_is_not_drafted(tmp_path, setting):
    (tmp_path / "a.csv").write_text("ill,dose\n" + "".join(f"{at % 2},{at % 11}\n" for at in range(200)))
    done = invoke("init", "--table", "a.csv", "--label", "ill", "--set", f"spec.training.{setting}", cwd=tmp_path)
    assert (done.exit_code, f"spec.training.{setting.partition('=')[0]}: " in done.stderr) == (2, True), done.stderr
    assert not (tmp_path / "job.yaml").exists()


def test_force_replaces_a_manifest(tmp_path):
    invoke("init", cwd=tmp_path)
    first = (tmp_path / "job.yaml").read_text("utf-8")
    refused = invoke("init", "--local-baseline", cwd=tmp_path)
    assert (refused.exit_code, "replace it with --force" in refused.stderr) == (2, True)
    assert invoke("init", "--local-baseline", "--force", cwd=tmp_path).exit_code == 0
    assert (tmp_path / "job.yaml").read_text("utf-8") != first


@pytest.mark.parametrize(
    ("warning", "options"),
    [
        (missing_code("a, b", "'bmi'"), ["a:bmi={missing: [999]}", "b:bmi={missing: [999]}"]),
        (missing_code("at least one site", repr("donor's age")), ["donor's age={missing: [999]}"]),
        (far("b", "'crp'"), ["b:crp={factor: FACTOR}"]),
        (far("at least one site", "'crp'"), ["SITE:crp={factor: FACTOR}"]),
    ],
)
def test_a_warning_ends_with_its_options(warning, options):
    line, note = with_recode_hints([f"warning: {warning}"], ["a", "b"])
    assert line.startswith(f"warning: {warning}; ")
    assert shlex.split(line.rpartition(", add ")[2]) == [word for each in options for word in ("--recode", each)]
    assert "--force" in note


@pytest.mark.slow
def test_the_option_of_a_finding_can_be_pasted(tmp_path):
    rows = "".join(f"{at % 2},{999 if at < 6 else 20 + at % 11}\n" for at in range(60))
    (tmp_path / "a.csv").write_text(f"ill,bmi\n{rows}")
    command = ("init", "--table", "a.csv", "--formula", "ill ~ bmi")
    (option,) = re.findall(r"add (--recode .*)", invoke(*command, cwd=tmp_path).output)
    again = invoke(*command, *shlex.split(option), "--force", cwd=tmp_path)
    assert (again.exit_code, "warning" in again.stdout) == (0, False)
    assert "missing: [999]" in (tmp_path / "job.yaml").read_text("utf-8")
