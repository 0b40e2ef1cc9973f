"""A query in the policy gives a table like a file. tests/postgres has the same for a server."""

import sqlite3
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest
import yaml

import fedjob
from fedjob_agent._dialog.options import named_path
from fedjob_agent._offer.changes import absolute, read_change
from fedjob_agent._offer.commands import _named_paths
from fedjob_agent._offer.snapshot import take_snapshot
from fedjob_agent._offer.workload import offer_part
from fedjob_client._datasets.database_urls import untyped_twin
from fedjob_client._datasets.downloads import local_table
from fedjob_client.errors import DataError, SettingsError, StoreUnreachableError
from fedjob_protocol._runtime.options import program
from fedjob_workloads._tables.cohort import changes, source
from fedjob_workloads._tables.cohort.program import outcome_json
from fedjob_workloads._tables.databases import queries as databases
from fedjob_workloads._tables.offering.draft import draft_policy
from fedjob_workloads._tables.reading.frozen import CohortOrigin, store_cohort
from fedjob_workloads._tables.reading.options import FileFormat, Wanted
from fedjob_workloads._tables.reading.reader import read_table
from tests.unit.client.policy.strict_member import ACCEPTED, Member, training
from tests.unit.workloads.tables.cohort.clinic import COLUMNS, LATER, Clinic, patients

ALL = "SELECT * FROM patients"


@pytest.fixture
def database(tmp_path):
    file = tmp_path / "clinic #1?.db"
    with closing(sqlite3.connect(file)) as connection:
        patients().to_sql("patients", connection, index=False)
    return str(file)


def columns_of(database, query, **wanted):
    return read_table(Path(local_table(database, query)), FileFormat(), Wanted(**wanted)).columns


def drafted_entry(path, *settings):
    data = dict([named_path(f"patients={path}")])
    draft = draft_policy(data, "heart", approval="Ask", secure=True, code=False, settings=settings)
    return yaml.safe_load(draft.text)["data"]["patients"]


def test_draft_catalogue_and_cohort_are_those_of_the_file(tmp_path, database):
    clinic = Clinic(tmp_path)
    by_file = drafted_entry(clinic.file)
    by_query = drafted_entry(database, f"data.patients.query={ALL}")
    assert by_query == by_file | {"path": database, "query": ALL}
    found = []
    for name, entry in {"file": by_file, "query": by_query}.items():
        clinic.offer(**entry)
        state = clinic.freeze(name, columns=(*COLUMNS, "pulse"))
        values = [column.values.tobytes() for column in clinic.cohort(name).table.columns.values()]
        found.append((state, values, offer_part().site_offer(clinic.policy, clinic.state, is_sent=False)))
    assert found[0] == found[1]
    assert [removal.rows for removal in clinic.forget("zebra-1-7").values()] == [1, 1]


def test_the_order_of_the_rows_does_not_matter(database):
    files = [Path(local_table(database, f"{ALL} ORDER BY {order};")) for order in ("age", "weight DESC")]
    assert files[0].read_bytes() == files[1].read_bytes()


def test_no_row_is_taken_for_totals(tmp_path, database):
    query = "SELECT ward, age, weight FROM patients UNION ALL SELECT 'total', sum(age), sum(weight) FROM patients"
    assert Clinic(tmp_path, path=database, query=query).freeze(columns=("age",)).rows == 201


def test_ordinary_jobs_read_the_query_and_cannot_bring_one(tmp_path, database):
    entry = {"path": database, "query": f"{ALL} WHERE mrn LIKE 'z%'"}
    member = Member(tmp_path, entry=entry, remembers=True, trainers=["builtin:logistic"])
    assert member.answer("ill ~ age + sex") == ACCEPTED
    assert member.answer(training(label="ill")) == ACCEPTED
    (answer,) = {member.answer(training(label="ill", query=query)) for query in (ALL, entry["query"])}
    assert "only the site may set query" in answer


def test_a_failed_query_is_not_told_to_the_server(tmp_path, database):
    member = Member(tmp_path, entry={"path": database, "query": "SELECT hiv FROM patients"})
    assert member.answer("ill ~ age").startswith(f"hidden: {database}: the query fails")


@pytest.mark.parametrize(
    ("query", "problem"),
    [
        ("DELETE FROM patients RETURNING *", "the query fails"),
        (f"{ALL}; DROP TABLE patients", "the query fails"),
        ("-- nothing", "no row|the query fails"),
        (f"{ALL} WHERE age < 0", "no row"),
        ("SELECT age, weight AS age FROM patients", "'age' twice"),
    ],
)
def test_anything_but_a_table_is_refused(database, query, problem):
    with pytest.raises(DataError, match=problem):
        local_table(database, query)
    assert len(columns_of(database, ALL)["age"].values) == 200


def test_sqlite_writes_no_other_file(tmp_path, database):
    for query in (f"VACUUM INTO '{tmp_path}/copy'", f"ATTACH '{tmp_path}/copy' AS copy"):
        with pytest.raises(DataError, match="the query fails"):
            local_table(database, query)
    assert not (tmp_path / "copy").exists()


def test_sqlite_may_mix_types_in_a_column(database):
    rows = "(1, 1, '2020-01-02'), (2, 2.125, NULL), (3, '3', '2020-01-03 12:00:00'), (4, '', ''), (5, NULL, NULL)"
    columns = columns_of(database, f"VALUES {rows}", dates={"column3"})
    np.testing.assert_array_equal(columns["column2"].values, [1, 2.125, 3, np.nan, np.nan])
    np.testing.assert_array_equal(columns["column3"].days, [18263, np.nan, 18264.5, np.nan, np.nan])


def test_a_database_needs_a_query(database):
    with pytest.raises((DataError, SettingsError), match="query"):
        drafted_entry(database)


CONNECTIONS = [
    "postgresql://ada:finch@127.0.0.1/db",
    "postgres://ada:fi/n?finch@127.0.0.1/db",
    "postgresql://ada:finch/db",
    "postgresql://127.0.0.1/db?user=ada&pass%77ord=finch",
    "postgresql://127.0.0.1/db;password=finch",
    "postgresql+psycopg://ada:finch@127.0.0.1/db",
    "PostgreSQL://ada:finch@127.0.0.1/db",
    "host=127.0.0.1 password=finch",
    "password = 'finch' host = 127.0.0.1",
    "127.0.0.1:5432:db:ada:finch",
    "jdbc:postgresql://127.0.0.1/db?password=finch",
    "jdbc:sqlserver://127.0.0.1;user=ada;password=finch",
    "jdbc:oracle:thin:ada/finch@127.0.0.1:1521:db",
    "ada/finch@127.0.0.1/db",
    "ada:finch@tcp(127.0.0.1)/db",
    "mysql://ada:finch@127.0.0.1/db",
    "Driver={SQL Server};Server=127.0.0.1;Uid=ada;Pwd={finch}",
    "Data Source=127.0.0.1;User ID=ada;Password=finch #1",
]


@pytest.mark.parametrize("url", CONNECTIONS)
def test_a_password_is_refused_and_not_repeated(tmp_path, url):
    attempts = [
        lambda: named_path(f"patients={url}"),
        lambda: named_path(url),
        lambda: _named_paths([f"patients={url}"]),
        lambda: _named_paths([url]),
        lambda: absolute(read_change(f"data.patients.path={url}")),
        lambda: Clinic(tmp_path, path=url, query=ALL),
        lambda: fedjob.Job.from_tables([url], label="ill"),
    ]
    for attempt in attempts:
        with pytest.raises((SettingsError, fedjob.UsageError)) as error:
            attempt()
        assert "finch" not in str(error.value)


def test_a_connection_without_quotes_is_not_repeated(capsys):
    app = program("client")
    app.default(lambda *, data="": data)
    with pytest.raises(SystemExit):
        app(["--data", "patients=host=127.0.0.1", "password=finch"])
    assert capsys.readouterr().err.startswith("client: an unknown argument may hold a password; a database's URL")


@pytest.mark.parametrize("path", ["exports/ada@clinic.csv", "key=7/rows.csv"])
def test_a_file_may_look_like_a_connection(tmp_path, path):
    (tmp_path / path).parent.mkdir()
    patients().to_csv(tmp_path / path, index=False)
    assert Clinic(tmp_path, path=path).policy.data["patients"].path == str(tmp_path / path)


@pytest.mark.parametrize("url", ["postgresql:///db?host=/run/db", "postgres://ada@[::1]:1,b:2/db?passfile=/secrets/a"])
def test_a_url_without_a_password_is_taken(url):
    assert named_path(f"patients={url}") == ("patients", url)


CODES = "SELECT *, CASE age % 3 WHEN 0 THEN '250.1' WHEN 1 THEN '250.10' ELSE '401.9' END AS code FROM patients"


def test_codes_that_spell_one_number_stay_apart(database):
    code = columns_of(database, CODES)["code"]
    assert code.levels == ("'250.1'", "'250.10'", "'401.9'")
    assert np.bincount(code.values).tolist() == np.bincount(patients().age % 3).tolist()
    assert set(columns_of(database, CODES, numeric={"code"})["code"].values) == {250.1, 401.9}


def test_texts_that_a_policy_calls_numbers_stay_numbers(tmp_path, database):
    clinic = Clinic(tmp_path, path=database, query=CODES, offer={"age": {}, "code": {"kind": "Number"}})
    clinic.freeze(columns=("age", "code"))
    assert set(clinic.cohort().table.columns["code"].values) == {250.1, 401.9}


def test_a_rule_for_one_code_leaves_its_lookalike(database):
    form = FileFormat(recode={"code": {"values": {"250.10": "second"}}})
    table = read_table(Path(local_table(database, CODES)), form, Wanted(categorical=frozenset({"code"})))
    assert table.columns["code"].levels == ("250.1", "401.9", "second")


def test_a_draft_takes_a_few_texts_of_digits_for_codes(database):
    query = "SELECT age, CAST(age % 4 AS text) AS stage, CAST(weight AS text) AS mass FROM patients"
    offer = drafted_entry(database, f"data.patients.query={query}")["offer"]
    assert [offer[name]["kind"] for name in ("stage", "mass")] == ["Category", "Number"]


def freeze_as_in_release_4(clinic, monkeypatch, **fields):
    """That release had only the untyped file, and stored no flag."""
    with monkeypatch.context() as patch:
        patch.setattr(source, "local_table", lambda *place: str(untyped_twin(Path(local_table(*place)))))
        clinic.freeze(**fields)
    cohort = clinic.cohort()
    origin = CohortOrigin.model_validate(cohort.origin.model_dump(exclude={"keeps_types"}))
    store_cohort(clinic.projects / "risk", replace(cohort, origin=origin))


def assert_old_cohort_goes_on(clinic, monkeypatch, column):
    """Its rows stay through a refresh, and a patient who has withdrawn does not return to a new project."""
    monkeypatch.setattr(changes, "_run_child", outcome_json)
    columns = (*COLUMNS, column)
    freeze_as_in_release_4(clinic, monkeypatch, columns=columns)
    clinic.forget(f"weight={patients().weight[0]}")
    clinic.send_sums()
    weights = clinic.weights()
    clinic.freeze(columns=columns, refresh=LATER)
    clinic.freeze("next", columns=columns)
    assert len(weights) == 199
    assert clinic.weights() == clinic.weights("next") == weights
    return [clinic.cohort(name).table.columns[column] for name in ("risk", "next")]


def test_a_cohort_keeps_the_reading_with_which_it_was_frozen(tmp_path, database, monkeypatch):
    old, new = assert_old_cohort_goes_on(Clinic(tmp_path, path=database, query=CODES), monkeypatch, "code")
    assert set(old.values) == {250.1, 401.9}
    assert len(new.levels) == 3


@pytest.mark.parametrize(
    "query",
    [
        """SELECT age FROM patients WHERE "opt-out" <> 'yes'""",
        'SELECT age, "sexe" FROM patients',
        "SELECT * FROM agreed",
    ],
)
def test_sqlite_takes_no_unknown_name_for_a_text(database, query):
    with closing(sqlite3.connect(database)) as connection:
        connection.execute("""CREATE VIEW "agreed" AS SELECT age FROM patients WHERE "opt-out" <> 'yes'""")
    with pytest.raises(DataError, match=r"name in double quotes, but there is no such column: (opt-out|sexe)"):
        local_table(database, query)
    right = """SELECT "age" AS "a""b" FROM "patients" WHERE mrn <> '"' -- "a remark"\n;"""
    assert len(columns_of(database, right)['a"b'].values) == 200


def test_a_locked_database_is_an_outage(database, monkeypatch):
    monkeypatch.setattr(databases, "CONNECT_SECONDS", 0)
    with closing(sqlite3.connect(database)) as writer:
        writer.execute("BEGIN EXCLUSIVE")
        with pytest.raises(StoreUnreachableError, match="database is locked"):
            local_table(database, ALL)
    assert len(columns_of(database, ALL)["age"].values) == 200


def test_unavailable_data_are_read_again_after_a_growing_pause(tmp_path, monkeypatch):
    clinic = Clinic(tmp_path, path="absent.db", query=ALL)
    monkeypatch.setattr("fedjob_workloads._tables.offer.read_profiles", lambda *_, **__: {})
    snapshots = [None]
    for _ in range(8):
        snapshots.append(take_snapshot(clinic.policy, clinic.state, snapshots[-1]))
    assert [snapshot.retry_seconds for snapshot in snapshots[1:]] == [15, 30, 60, 120, 240, 480, 600, 600]


def test_the_size_of_the_batches_does_not_matter(database, monkeypatch):
    query = "SELECT *, CASE WHEN age < 30 THEN 7 WHEN age < 88 THEN 0.5 END AS dose FROM patients ORDER BY age"
    whole = Path(local_table(database, query)).read_bytes()
    monkeypatch.setattr(databases, "_BATCH_CELLS", 24)
    assert Path(local_table(database, query)).read_bytes() == whole


def test_too_many_cells_are_refused_before_they_are_read(database, monkeypatch):
    monkeypatch.setattr(databases, "MAX_SHEET_CELLS", 29_999)
    monkeypatch.setattr(databases, "_BATCH_CELLS", 700)
    monkeypatch.setattr(databases, "_COUNTED_CELLS", 700)
    with pytest.raises(DataError, match="has 30,000 cells or more"):  # reading would first notice 30,100
        local_table(database, "SELECT a.age FROM patients AS a, patients AS b; -- all pairs")


def test_too_much_text_is_refused(database, monkeypatch):
    monkeypatch.setattr(databases, "MAX_RESULT_CHARACTERS", 1000)
    with pytest.raises(DataError, match="characters of text or more, the limit is 1,000"):
        local_table(database, ALL)


def test_the_query_of_a_custom_trainer_stays_its_parameter(tmp_path, database):
    entry = Clinic(tmp_path, name=None, path=database, query=ALL).policy.data["patients"]
    assert entry.model_extra == {"query": ALL}
