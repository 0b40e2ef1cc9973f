"""The policy that is drafted from a file, and what the coordinator sees of it."""

import re
import shlex
import subprocess
import sys
from contextlib import suppress

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from fedjob_agent._offer.workload import consent_lines, offer_part
from fedjob_agent._policy.policy_file import read_site
from fedjob_client.errors import ClientError
from fedjob_protocol._privacy.settings import Privacy
from fedjob_protocol._tables.summary import Question
from fedjob_workloads._tables.offering.draft import draft_policy
from tests.unit.client.policy.strict_member import ACCEPTED, SMALL, Member, patients, study, training

AT = np.arange(160)
OFFER = "data.patients.offer"


class Drafted(Member):
    def __init__(self, folder, columns, *settings, file="rows.csv"):
        self.folder, self.state = folder, None
        if columns:
            self.write(columns)
        data = {"patients": folder / file}
        draft = draft_policy(data, "heart", approval="Policy", secure=False, code=False, settings=settings)
        (folder / "site.yaml").write_text(draft.text, encoding="utf-8")
        self.site, self.text, self.consent = read_site(folder / "site.yaml"), draft.text, "\n".join(draft.consent)

    @property
    def offer(self):
        return offer_part().site_offer(self.site, self.folder / "state")

    @property
    def columns(self):
        return {each.name: (each.kind, each.categories) for each in self.offer.data["patients"].columns}


def test_numbers_and_categories_are_offered_for_every_model(tmp_path):
    more = {"smokes": np.where(AT % 3, "N", "Y"), "subject": np.char.add("S", (AT // 5).astype(str))}
    site = Drafted(tmp_path, patients() | more | {"lab": np.where(AT == 9, "<5", AT.astype(str))})
    assert site.columns == dict.fromkeys(["age", "weight", "crp"], ("Number", None)) | {
        "arm": ("Category", ("drug", "placebo")),
        "ward": ("Category", ("east", "roof", "west")),
        "ill": ("Number", ("0", "1")),
        "smokes": ("Number", ("no", "yes")),
    }
    for line in (
        "'chart' has identifiers",
        "'subject' has identifiers",
        "'admitted' has dates",
        "'lab' cannot be read",
    ):
        assert line in site.consent
    assert site.consent == "\n".join(consent_lines(site.site))
    jobs = ["weight ~ .", study("ward ~ age", model="ordinal"), training("mlp", label="smokes")]
    assert {*map(site.answer, jobs)} == {ACCEPTED}


def test_no_marker_reaches_the_catalogue(tmp_path):
    rows = patients() | {"zebra_test": np.where(AT % 2, "zebra+", "zebra-"), "zebra_lb": AT * 7 % 90}
    rows |= {"ward": np.where(AT < 4, "zebra", rows["ward"]), "grade": np.where(AT < 4, 31337, AT % 3)}
    (folder := tmp_path / "zebra").mkdir()
    site = Drafted(folder, rows, f"{OFFER}.ZEBRA_test=null", f"{OFFER}.mass={{from: zebra_lb, factor: 0.45, unit: kg}}")
    assert {"mass", "ward", "grade"} <= site.columns.keys()
    for told in (site.offer.model_dump_json(), site.consent.partition("Left out")[0]):
        assert not re.search(r"zebra|31337|chart|K-7|rows\.csv|0\.45|160|(?i:rare)", told)


@pytest.mark.costly
@pytest.mark.parametrize("is_listed", [False, True])
def test_rare_values_count_as_without_an_offer(tmp_path, is_listed):
    rows = {
        "ward": np.where(AT < 2, "cellar", patients()["ward"]),
        "stage": np.where(AT > 157, 4, AT % 3),
        "ill": AT % 2,
    }
    assert Drafted(tmp_path, rows).answer("ill ~ ward").startswith(SMALL)
    drafted = Drafted(tmp_path, rows, "statistics.allowSmallGroups=true")
    plain = Member(tmp_path, rows, statistics={"allowSmallGroups": True}, trainers=["builtin:logistic"])
    elsewhere = {"ward": "cellar", "stage": "4"}
    columns = [
        {"name": at, "categories": [*drafted.columns[at][1], *[rare] * is_listed]} for at, rare in elsewhere.items()
    ]
    privacy = Privacy.model_validate({"secureAggregation": {}, "columns": [*columns, {"name": "ill"}]})
    for job in (study("ill ~ ward + factor(stage)"), training(label="ill", classes=2, heldOut=0)):
        first, second = (each.join(job.model_copy(update={"privacy": privacy})).trainer for each in (drafted, plain))
        is_study = job.model.name == "none"  # whose masks also hide the number of rows
        assert (first.figures(), first.num_examples) == (second.figures(), 1 if is_study else 160)
        assert drafted.join(job).trainer.summary(Question()) == plain.join(job).trainer.summary(Question())


def test_names_and_values_stay_text(tmp_path):
    odd = ["a: b", "#x", "<<", "on", "~", "*y", 'it\'s "so"', "{a, [b", "größe 😀", "x.y=z", "a\\", "w" * 200]
    rows = dict.fromkeys(odd, AT * 7 % 41) | {"n\x1b[2J\new": np.resize([*odd, "\x1b[31m\u202ered"], 160)}
    site = Drafted(tmp_path, rows, f'{OFFER}."x.y=z".unit="#"')
    assert [*site.columns] == [*odd, "n[2J ew"]
    assert {*site.columns["n[2J ew"][1]} == {*odd, "[31mred"}
    assert (site.text + site.consent).replace("\n", "").isprintable()
    assert site.answer("on ~ `n[2J ew`") == ACCEPTED


@pytest.mark.parametrize("first", ["Zebra,63,male", "Zebra,pending,Z-9"])
def test_the_first_row_of_a_file_without_names_is_not_published(tmp_path, first):
    lines = [first, *(f"{'ab'[at % 2]},{30 + at % 40},Z-{at % 2}" for at in AT)]
    (tmp_path / "rows.csv").write_text("\n".join(lines))
    if "pending" in first:
        with pytest.raises(ClientError, match="look like a row of data"):
            Drafted(tmp_path, None)
    else:
        assert [*Drafted(tmp_path, None).columns] == ["0", "1", "2"]
    site = Drafted(tmp_path, None, "data.patients.columns=[arm, age, unit]", "data.patients.header=0")
    assert site.columns["arm"] == ("Category", ("a", "b"))


def test_each_remedy_ends_its_doubt(tmp_path):
    rows = {
        "Chol. total": (AT > 9) * (150 + AT),
        "age": np.where(AT, 30 + AT % 40, 999),
        "visits": AT % 15,
        "odd": AT < 2,
    }
    found = re.findall("(?:if so|such rows): --set (.*)", Drafted(tmp_path, rows).consent)
    settings = [shlex.split(words)[0] for words in found]
    assert [each.partition("=")[2] for each in settings] == ["[0]", "[999]", "true"]
    site = Drafted(tmp_path, rows, *settings)
    assert "--set" not in site.consent
    assert site.join(study("age ~ `Chol. total`")).trainer.num_examples == 150


def test_units_come_from_the_file(tmp_path):
    lines = [
        "weight,Height (cm),Pain (left),crp",
        "kg,,,mg/dl",
        *(f"{at % 31},{at % 29},{at % 23},{at % 19}" for at in AT),
    ]
    (tmp_path / "rows.csv").write_text("\n".join(lines))
    columns = Drafted(tmp_path, None, f"{OFFER}.crp.factor=10").offer.data["patients"].columns
    assert [each.unit for each in columns] == ["kg", "cm", None, None]
    assert "offered in lb, but the file says kg" in Drafted(tmp_path, None, f"{OFFER}.weight.unit=lb").consent


def test_arrays_and_folders(tmp_path):
    np.savez(tmp_path / "scans.npz", x_train=np.zeros((120, 4, 4)), y_train=np.arange(120) % 2)
    offer = Drafted(tmp_path, None, file="scans.npz").offer
    assert (offer.data["patients"].format, offer.data["patients"].rows) == ("npz", 100)
    assert "builtin:cnn" in offer.trainers
    (tmp_path / "export").mkdir()
    assert "does not say how it is read" in Drafted(tmp_path, None, file="export").consent
    pq.write_table(pa.table(patients() | {"codes": [["a"]] * 160}), tmp_path / "export" / "part.parquet")
    assert [*Drafted(tmp_path, None, file="export").columns] == ["age", "weight", "crp", "arm", "ward", "ill"]


def test_an_offer_that_is_set_as_a_whole_gets_no_further_column(tmp_path):
    assert [*Drafted(tmp_path, patients(), f"{OFFER}=[age, ill]").columns] == ["age", "ill"]


@pytest.mark.parametrize(
    "setting", [f"{OFFER}.wart=null", f"{OFFER}.wart.unit=kg", "data.patients.ignore=[wart]", "data.wart.ignore=[ward]"]
)
def test_a_misspelt_setting_is_refused(tmp_path, setting):
    with pytest.raises(ClientError, match="wart"):
        Drafted(tmp_path, patients(), setting)


def test_the_number_of_rows_hides_small_sites_and_small_changes(tmp_path):
    site, told = Drafted(tmp_path, {"age": AT % 40, "ill": AT % 2}), []
    for rows in (49, 50, 174, 176, 180, 210, 1234):
        site.write({"age": np.arange(rows) % 40, "ill": np.arange(rows) % 2})
        told.append(site.offer.data["patients"].rows)
    assert told == [None, None, 150, 150, 150, 200, 1200]
    private = Drafted(tmp_path, None, "require.recordPrivacy.patients.epsilon=3").offer.data["patients"]
    assert (private.rows, private.requires_record_privacy) == (None, True)


def test_an_offer_has_to_fit_into_a_request(tmp_path):
    (tmp_path / "rows.csv").write_text("a\n1\n")
    values = ", ".join(f"{'v' * 240}{at}" for at in range(500))
    offer = ", ".join([f"a: &all {{categories: [{values}]}}", *(f"c{at}: *all" for at in range(8))])
    (tmp_path / "site.yaml").write_text(f"approval: Ask\ndata: {{rows: {{path: rows.csv, offer: {{{offer}}}}}}}")
    with pytest.raises(ClientError, match="offer fewer categories"):
        offer_part().site_offer(read_site(tmp_path / "site.yaml"), tmp_path)


@pytest.mark.slow
def test_files_are_read_in_another_process(tmp_path):
    Member(tmp_path)
    program = """if True:
        import sys
        from fedjob_workloads._tables.offering.draft import draft_policy
        draft = draft_policy({"patients": "rows.csv"}, "heart", approval="Ask", secure=True, code=False, settings=[])
        assert "ward: {kind: Category" in draft.text and "numpy" not in sys.modules
    """
    assert subprocess.run([sys.executable, "-c", program], cwd=tmp_path, timeout=120, check=False).returncode == 0


@pytest.mark.slow
def test_a_policy_that_is_cut_off_still_demands_secure_sums(tmp_path):
    Member(tmp_path)
    data, file = {"patients": tmp_path / "rows.csv"}, tmp_path / "site.yaml"
    lines = draft_policy(data, "heart", approval="Policy", secure=True, code=False, settings=[]).text.splitlines()
    for end in range(len(lines)):
        file.write_text("\n".join(lines[:end]), encoding="utf-8")
        with suppress(ClientError):
            assert (site := read_site(file)).require.federation_rule or not site.data, lines[end - 1]
