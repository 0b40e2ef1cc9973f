"""`fedjob-client offer` and `set`."""

import json
import re
import shlex
from dataclasses import replace

import numpy as np
import pytest

from fedjob_agent._dialog.options import DraftOptions
from fedjob_agent._joining.policy_options import check_options, drafted
from fedjob_agent._offer.changes import changed, read_change
from fedjob_agent._offer.commands import add_commands
from fedjob_agent._offer.yaml_text import comments, rewritten
from fedjob_agent._policy.policy_file import parse_policy, read_rules
from fedjob_agent._state.folder import AgentFolder, Enrolment, write_record
from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client.errors import SettingsError
from fedjob_protocol._runtime.options import program
from tests.unit.agent.offer.test_draft import AT, OFFER, Drafted
from tests.unit.client.policy.strict_member import ACCEPTED

ROWS = {"age": 30 + AT % 41, "stage": np.where(AT < 9, 9, AT % 3), "ill": AT % 2}


@pytest.fixture
def site(tmp_path, capsys):
    site, key = Drafted(tmp_path, ROWS), f"ed25519:{'a' * 64}"
    hub = {"federation": "heart", "id": key, "key": key, "url": "http://127.0.0.1:9"}
    write_record(AgentFolder(tmp_path).enrolment_file, Enrolment(site="north", hub=hub))
    add_commands(app := program("fedjob-client"))

    def run(*words):
        app([*words, "--state-dir", str(tmp_path)], result_action="return_value")
        site.site = AgentFolder(tmp_path).policy()
        return capsys.readouterr().out

    site.run, site.file = run, tmp_path / "site.yaml"
    return site


@pytest.mark.costly
@pytest.mark.parametrize(("values", "categories"), [("{9: 3}", "0123"), ("{9: 2}", "012"), ("{0: 1, 1: 0}", "0129")])
def test_recoded_values_take_their_categories_along(site, values, categories):
    assert "refused" not in site.run("set", f"{OFFER}.stage.values={values}")
    _, stage, _ = json.loads(site.run("offer", "-o", "json"))["data"]["patients"]["columns"]
    assert sorted(stage["categories"]) == [*categories]


def test_a_table_in_a_code_page_is_offered_with_its_encoding(site, tmp_path):
    (tmp_path / "towns.csv").write_text("town,ill\n" + "Plzeň,0\nBrno,1\n" * 30, encoding="cp1250")
    offer = ("offer", "--data", f"towns={tmp_path / 'towns.csv'}", "--yes")
    with pytest.raises(SystemExit, match=r"line 2 is not in UTF-8; .*data\.towns\.encoding .*`encoding: cp1252`"):
        site.run(*offer)
    site.run(*offer, "--encoding", "cp1250")
    assert site.site.data["towns"].model_extra["encoding"] == "cp1250"
    assert "plzeň" in site.run("offer").lower()


def test_join_stores_the_encoding_and_may_repeat_it(tmp_path):
    (tmp_path / "towns.csv").write_text("town,ill\n" + "Plzeň,0\nBrno,1\n" * 30, encoding="cp1250")
    options = DraftOptions(data=(f"towns={tmp_path / 'towns.csv'}",), encoding="cp1250")
    file = tmp_path / "site.yaml"
    file.write_text(drafted(options, "heart", file).text, encoding="utf-8")
    check_options(options, read_rules(file), file)
    with pytest.raises(SettingsError, match="does not agree with --encoding cp1252"):
        check_options(replace(options, encoding="cp1252"), read_rules(file), file)


def test_each_consent_is_told_in_words(site):
    keys = [field.alias for name, field in Disclosure.model_fields.items() if name.startswith("allow_")]
    values = dict.fromkeys(keys, "true") | {"allowOverlapWith": "[heart-risk]"}
    site.run("set", *(f"statistics.{key}={value}" for key, value in values.items()))
    assert sorted(re.findall(r"jobs may .+ \(statistics\.(\w+)\)", site.run("offer"))) == sorted(keys)


def test_a_name_in_place_of_a_list_is_answered_with_the_brackets(site):
    with pytest.raises(SystemExit, match="ignore: expected a list in brackets"):
        site.run("set", "data.patients.ignore=stage")


def test_set_changes_the_offer_and_keeps_the_comments(site):
    site.run("set", f"{OFFER}.stage.missingValues=[9]", "approval=Ask", "--unset", f"{OFFER}.age")
    told = json.loads(site.run("offer", "-o", "json"))
    assert told["approval"] == "Ask"
    assert [each["categories"] for each in told["data"]["patients"]["columns"]] == [["0", "1", "2"], ["0", "1"]]
    assert comments(site.file.read_text()) == comments(site.text) != []
    assert "approval=Ask" in json.loads((site.folder / "audit.jsonl").read_text())["analysis"]["changes"]


@pytest.mark.costly
@pytest.mark.parametrize(
    ("words", "problem"),
    [
        ("statistics.minCel=3", "minCel is not known"),
        ("approval", "expected KEY=VALUE"),
        ("trainers=[a", "cannot be read"),
        ("trainers.first=a", "set it as a whole"),
        ("statistics=#", "begins a comment"),
        ("require.secureAggregation.federation=lung", "write heart"),
        (f"{OFFER}.aeg.unit=years", "has no column 'aeg'"),
        ("data.patient.ignore=[age]", "'patient', which has no file"),
        ("data.patients.ignore=[aeg]", "has no column 'aeg'"),
        (f"--unset {OFFER}.aeg", "is not in the policy"),
        (f"--unset {OFFER}", "jobs could use all columns"),
    ],
)
def test_a_wrong_setting_changes_nothing(site, words, problem):
    with pytest.raises(SystemExit, match=problem):
        site.run("set", "approval=Ask", *words.split())
    assert site.file.read_text() == site.text


def test_a_new_factor_recalls_the_unit(site):
    assert "still" not in site.run("set", f"{OFFER}.age.unit=months", f"{OFFER}.age.factor=12")
    assert "unit is still months" in site.run("set", f"{OFFER}.age.factor=52")


def test_no_change_without_its_audit_line(site):
    (site.folder / "audit.jsonl").mkdir()
    with pytest.raises(SystemExit, match="cannot be written"):
        site.run("set", "approval=Ask")
    assert site.file.read_text() == site.text


def test_set_repairs_a_policy_and_tells_of_lost_comments(site):
    site.file.write_text(before := f"{site.text}colour: red  # mine\n")
    assert "comments could not be kept" in site.run("set", "--unset", "colour")
    assert (site.folder / "_federation" / "site.yaml.old").read_text() == before


def test_offer_gives_the_command_for_a_new_category(site):
    site.write(ROWS | {"stage": AT % 5})
    assert site.answer("ill ~ stage").startswith("offer: ")
    site.run(*shlex.split(re.search("if the file is right: fedjob-client (.*)", site.run("offer"))[1]))
    assert site.answer("ill ~ stage") == ACCEPTED


def test_a_further_data_set_needs_consent(site, monkeypatch):
    monkeypatch.chdir(site.folder)
    words = "offer", "--data", "registry=rows.csv", "--set", "data.registry.ignore=[stage]"
    with pytest.raises(SystemExit, match="add --yes"):
        site.run(*words)
    assert site.file.read_text() == site.text
    site.run(*words, "--yes")
    assert [[*entry.offer] for entry in site.site.data.values()] == [[*ROWS], ["age", "ill"]]
    with pytest.raises(SystemExit, match="offered already"):
        site.run(*words, "--yes")


@pytest.mark.parametrize(
    ("before", "setting", "after"),
    [
        ("a:\n    b: 1  # x\n# y\nc: 2", "a.d=no", "a:\n    b: 1  # x\n    d: false\n# y\nc: 2\n"),
        ("a: 1 # x\r\n", "a=true", "a: true # x\r\n"),
        ("a:\n- 1\n- 2\n# y\nc: 2\n", "a=[3]", "a: [3]\n# y\nc: 2\n"),
        ("statistics: # x\n", "statistics.minCell=9", "statistics: {minCell: 9} # x\n"),
        ("a: &x {b: 1}\nc: *x\n", "a.b=2", "a: {b: 2}\nc: {b: 1}\n"),
        ("a: 1 # x\rb: 2\r", "b=null", "a: 1 # x\n"),
        ('{"a": 1}', "b=2", "a: 1\nb: 2\n"),
    ],
)
def test_only_the_changed_value_is_written_anew(before, setting, after):
    assert rewritten(before, changed(parse_policy(before), [read_change(setting)])) == after
