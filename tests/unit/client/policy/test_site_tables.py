"""The files that a policy offers, and `fedjob-client check` on them."""

import pytest

from fedjob_agent._commands.program import main
from fedjob_agent._policy.policy_file import read_site
from fedjob_client._datasets.disclosure import Disclosure
from fedjob_client._policy.admission import permitted
from fedjob_client.errors import RefusedError, SettingsError
from tests.unit.client.policy.test_site import wanted

TRAINERS = "trainers: [builtin:mlp, builtin:logistic, absent:Net]\n"
STATISTICS = "statistics:\n"
TABLE = "patients: {name: table, path: a.csv%s}"
ROWS = "".join(f"{40 + 20 * (row % 2)},{'east' if row < 58 else 'attic'},{row % 3 % 2}\n" for row in range(60))
ALIASES = "a0: &a0 [x, x]\n" + "".join(f"a{n}: &a{n} [*a{n - 1}, *a{n - 1}]\n" for n in range(1, 40))
EXCESSIVE = {"aliases expand": ALIASES, "nested more than": "[" * 2000, "is larger than": "#" * (2 << 20)}


@pytest.fixture
def offer(tmp_path):
    for name in ("a.csv", "b.CSV", "a.tsv", "a.xlsx", "a.NPZ"):
        (tmp_path / name).write_text(f"age,ward,ill\n{ROWS}", encoding="utf-8")

    def write(entry, rest=STATISTICS):
        (tmp_path / "site.yaml").write_text(f"data: {{{entry}}}\n{TRAINERS}{rest}", encoding="utf-8")
        return read_site(tmp_path / "site.yaml")

    return write


@pytest.fixture
def check(tmp_path, capsys, monkeypatch):
    monkeypatch.chdir(tmp_path)  # the check copies the working folder

    def run(data="name: patients", spec="", group=""):
        text = f"spec: {{model: {{name: logistic}}, data: {{{data}}}, clientGroups: [{{name: g, {group}}}], {spec}}}"
        (tmp_path / "job.yaml").write_text(text, encoding="utf-8")
        arguments = ["check", str(tmp_path / "job.yaml"), "--site", str(tmp_path / "site.yaml")]
        code, output = main(arguments, result_action="return_value"), capsys.readouterr().out
        assert code == int("g: refused: " in output)
        return output

    return run


def asking(**parameters):
    return wanted(data={"name": "patients", "parameters": parameters})


@pytest.mark.parametrize(
    ("text", "limits"),
    [("", None), ("statistics: null", None), (STATISTICS, Disclosure()), ("statistics: {}", Disclosure())],
)
def test_statistics_are_allowed_only_if_the_policy_says_so(offer, text, limits):
    assert offer("", text).statistics == limits


@pytest.mark.parametrize("text", ["limits: {epochsPerRound: 5}\nlimits: {}", "statistics: {minRows: 50, minRows: 1}"])
def test_a_repeated_key_is_an_error(offer, text):
    with pytest.raises(SettingsError, match="is given twice; the first is in line 3"):
        offer("", text)


def test_a_demand_without_a_value_is_an_error(offer):
    with pytest.raises(SettingsError, match=r"require\.secureAggregation: .*has no value"):
        offer("", "require:\n  secureAggregation:")


def test_an_empty_policy_is_pointed_out(tmp_path, caplog):
    (file := tmp_path / "site.yaml").write_text("# nothing\n", encoding="utf-8")
    assert read_site(file).data == {}
    assert "demands no privacy" in caplog.text


def test_a_no_break_space_is_named(offer):
    with pytest.raises(SettingsError, match="line 4 has a no-break space"):
        offer("", "statistics:\n  minRows:\xa020\n  minCell: 5")


def test_a_folder_is_refused_as_such(offer, check):
    for rest in ("", STATISTICS):
        offer("patients: {path: .}", rest)
        assert "is a folder" in check()


def test_a_policy_may_merge_entries_and_name_a_column_y(offer):
    site = offer("other: &o {path: a.csv, label: x}, patients: {<<: *o, label: y}", "")
    assert permitted(site, asking()).data.parameters == {"label": "y"}


@pytest.mark.costly
@pytest.mark.parametrize("problem", EXCESSIVE)
def test_policies_and_manifests_are_read_within_limits(tmp_path, problem):
    (tmp_path / "file").write_text(EXCESSIVE[problem], encoding="utf-8")
    with pytest.raises(SettingsError, match=problem):
        read_site(tmp_path / "file")
    with pytest.raises(SystemExit, match=problem):
        main(["check", str(tmp_path / "file")])


@pytest.mark.parametrize(
    ("entry", "job", "with_statistics", "without"),
    [
        ("patients: {path: a.csv}", asking(label="ill"), "csv", "csv"),
        ("patients: {path: b.CSV}", asking(), "csv", "csv"),
        ("patients: {path: a.NPZ}", asking(), "npz", "npz"),
        ("patients: {path: a.xlsx}", asking(), "table", "csv"),
        ("patients: {path: a.tsv}", asking(scale=2), "csv", "csv"),
        ("patients: {path: a.xlsx, own: 1}", wanted(trainer="absent:Net"), "patients", "patients"),
        ("table: {path: a.csv}", wanted(data={"name": "table"}), "table", "csv"),
        ("patients: {path: a.csv}", asking(positive=[1]), "table", None),
        ("patients: {path: a.csv}", wanted(newton=True), "table", None),
        ("patients: {path: a.csv, ignore: [ward]}", asking(), "table", None),
        (TABLE % "", asking(), "table", None),
    ],
)
def test_the_data_set_follows_from_file_policy_and_job(offer, entry, job, with_statistics, without):
    assert permitted(offer(entry), job).data.name == with_statistics
    if without:
        assert permitted(offer(entry, ""), job).data.name == without
    else:
        with pytest.raises(RefusedError, match=r"^statistics: .* add `statistics: \{\}`"):
            permitted(offer(entry, ""), job)


@pytest.mark.parametrize(
    "parameters",
    [{"heldOut": 0.21}, {"held_out": 0.9}, {"header": 7}, {"missingValues": [61]}, {"sheet": "x"}, {"columns": ["a"]}],
)
def test_a_job_cannot_choose_rows_or_read_the_file_differently(offer, parameters):
    with pytest.raises(RefusedError, match=r"^data: only the site may set"):
        permitted(offer(TABLE % ", ignore: [ward]"), asking(**parameters))


def test_a_job_cannot_choose_the_first_row_of_csv_either(offer, check):
    offer("patients: {path: a.csv}", "")
    assert "refused: data: only the site may set header" in check("name: patients, parameters: {header: 59}")


def test_the_settings_of_the_site_hold_beside_those_of_the_job(offer):
    site = offer(TABLE % ", ignore: [ward], heldOut: 0.3")
    data = permitted(site, asking(ignore=["age"], heldOut=0.3)).data
    assert data.parameters == {"ignore": ["ward", "age"], "heldOut": 0.3}
    with pytest.raises(RefusedError, match="heldOut of patients is set by the site"):
        permitted(site, asking(held_out=0))


def test_held_out_rows_are_beside_the_policy_or_else_in_the_current_folder(offer, tmp_path, monkeypatch):
    (tmp_path / "current").mkdir()
    (tmp_path / "current" / "here.csv").touch()
    monkeypatch.chdir(tmp_path / "current")
    for given, found in (("b.CSV", tmp_path / "b.CSV"), ("here.csv", tmp_path / "current" / "here.csv")):
        site = offer(f"patients: {{path: a.csv, testPath: {given}}}", "")
        assert found.samefile(permitted(site, asking()).data.parameters["testPath"])


def test_check_shows_the_summary_with_the_parameters_of_job_and_group(offer, check):
    offer("table: {path: a.csv}", "statistics: {allowSmallGroups: true}")
    output = check("name: table, parameters: {heldOut: 0}", group="data: {parameters: {label: ill}}")
    assert "rows: 60 to train on, 0 held out" in output
    assert "age: mean 50 and standard deviation 10.08 of 60 numbers" in output
    assert "ward: 'east' in 58 rows, that some values are withheld" in output
    assert "attic" not in output


def test_check_applies_the_limits_of_newton(offer, check):
    listed = f"{STATISTICS}\nanalyses: [{{name: main, model: logistic}}]"
    offer(TABLE % ", heldOut: 0")
    assert "refused: statistics.allowSmallGroups" in check(spec="strategy: {name: Newton}")
    offer(TABLE % ", ignore: [ward]")
    assert "refused: analyses: " in check(spec="strategy: {name: Newton}")
    offer(TABLE % ", ignore: [ward]", listed)
    assert "Newton's sums" in check(spec="strategy: {name: Newton}")


def test_check_refuses_what_the_job_would_fail_with(offer, check, tmp_path):
    (tmp_path / "three.csv").write_text("age,ill\n" + "1,0\n2,1\n3,2\n" * 9, encoding="utf-8")
    offer("patients: {path: three.csv}", "")
    assert "refused: model logistic" in check()
    assert "absent" in check(group="trainer: 'absent:Net'")
    offer("patients: {name: table, path: three.csv}")
    assert "refused: model logistic" in check()


def test_a_job_cannot_make_a_row_the_header_by_naming_its_cell_as_the_label(offer, check, tmp_path):
    rows = "east,yes,mild\n" * 3 + "attic,maybe,odd\n" + "east,yes,mild\nwest,no,mild\neast,no,grave\n" * 20
    (tmp_path / "words.csv").write_text(f"ward,ill,course\n{rows}", encoding="utf-8")
    offer("patients: {name: table, path: words.csv}")
    assert "refused: " in check("name: patients, parameters: {label: maybe}")


@pytest.mark.parametrize("entry", ["", "path: a.csv, "])
def test_a_custom_trainer_gets_any_url_in_test_path(offer, entry):
    site = offer(f"patients: {{{entry}testPath: 'sqlite:///held.db?mode=ro'}}", "")
    assert permitted(site, wanted(trainer="absent:Net")).data.parameters == {"testPath": "sqlite:///held.db?mode=ro"}


def test_a_policy_may_write_names_and_classes_as_numbers(offer, check, tmp_path):
    offer(TABLE % ", ignore: [ward], classWeights: {0: 1, 1: 3}")
    assert "g: accepted" in check()
    (tmp_path / "years.csv").write_text(f"2031,ward,ill\n{ROWS}", encoding="utf-8")
    offer("patients: {path: years.csv, features: [2031]}")
    assert "g: accepted" in check()


def test_declared_categories_may_be_numbers(offer, check):
    offer(TABLE % ", label: ill, positive: [1]")
    assert "g: accepted" in check(spec="privacy: {secureAggregation: {}, columns: [{name: age, categories: [40, 60]}]}")
