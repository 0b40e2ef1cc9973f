"""A site's query on a real PostgreSQL server."""

import numpy as np
import pytest

from fedjob_client._datasets.downloads import local_table
from fedjob_client.errors import DataError, StoreUnreachableError
from tests.support.postgres import running_postgres
from tests.support.tcp_ports import free_port
from tests.unit.workloads.tables.cohort.clinic import Clinic, patients
from tests.unit.workloads.tables.cohort.test_queries import (  # noqa: F401 - they run with this module's database
    ALL,
    assert_old_cohort_goes_on,
    columns_of,
    test_a_cohort_keeps_the_reading_with_which_it_was_frozen,
    test_a_database_needs_a_query,
    test_a_draft_takes_a_few_texts_of_digits_for_codes,
    test_a_failed_query_is_not_told_to_the_server,
    test_anything_but_a_table_is_refused,
    test_codes_that_spell_one_number_stay_apart,
    test_draft_catalogue_and_cohort_are_those_of_the_file,
    test_ordinary_jobs_read_the_query_and_cannot_bring_one,
    test_the_order_of_the_rows_does_not_matter,
    test_the_size_of_the_batches_does_not_matter,
    test_too_many_cells_are_refused_before_they_are_read,
    test_too_much_text_is_refused,
)


@pytest.fixture(scope="module")
def server():
    with running_postgres() as running:
        running.load("patients", patients())
        for setting in ("DateStyle = German", "IntervalStyle = iso_8601", "extra_float_digits = -9", "TimeZone = -3"):
            running.run(f"ALTER ROLE steward SET {setting}")
        yield running


@pytest.fixture
def database(server):
    return server.url


@pytest.mark.parametrize(
    ("cell", "expected"),
    [
        ("7::smallint", 7),
        ("1.500::numeric(6, 3)", 1.5),
        ("'NaN'::numeric", np.nan),
        ("0.1::real", 0.1),
        ("1 / 3::float8", 1 / 3),
        ("true", 1),
        ("false", 0),
        ("'36 hours'::interval", 1.5),
        ("'2020-01-02'::date", 18263),
        ("'2020-01-02 12:00'::timestamp", 18263.5),
        ("'2020-01-02 14:00+02'::timestamptz", 18263.375),  # the session is three hours behind UTC
        ("age('2020-01-10'::date, '1955-01-01'::date)", 23750.25),
        ("'-1 year -2 months'::interval", -425.25),
    ],
)
def test_each_type_keeps_its_value(database, cell, expected):
    column = columns_of(database, f"VALUES (1, {cell}), (2, NULL)", dates={"column2"})["column2"]
    np.testing.assert_array_equal(column.values if column.days is None else column.days, [expected, np.nan])


@pytest.mark.parametrize("cell", ["ARRAY[1]", "'{}'::jsonb", "'a'::bytea"])
def test_other_types_are_refused(database, cell):
    with pytest.raises(DataError, match="'odd' has neither numbers nor texts"):
        local_table(database, f"SELECT {cell} AS odd")


def test_long_ids_stay_apart(tmp_path, database):
    query = "SELECT 1e20 + row_number() OVER (ORDER BY weight) AS mrn, age, weight, sex, ill FROM patients"
    clinic = Clinic(tmp_path, path=database, query=query, group="mrn")
    clinic.freeze()
    assert clinic.forget(str(10**20 + 1))["risk"].rows == 1


def test_not_even_a_function_can_write(server):
    server.run("CREATE FUNCTION wipe() RETURNS int LANGUAGE sql AS 'DELETE FROM patients RETURNING 1'")
    for query in ("SELECT wipe()", f"{ALL}; COMMIT; SELECT wipe()"):
        with pytest.raises(DataError, match=r"read-only|multiple commands"):
            local_table(server.url, query)
    assert server.run("SELECT count(*) FROM patients") == [(200,)]


def test_a_wrong_password_is_named_but_not_shown(database, monkeypatch):
    monkeypatch.setenv("PGPASSWORD", "finch")
    with pytest.raises(DataError, match="password authentication failed") as error:
        local_table(database, ALL)
    assert "finch" not in str(error.value)


@pytest.mark.parametrize("zone", ["Europe/Berlin", "America/Los_Angeles"])
def test_times_compare_with_dates_as_on_the_server(server, zone):
    days = "SELECT day::date AS admitted FROM generate_series('2020-01-01'::date, '2020-12-31', '1 day') AS day"
    query = f"SELECT admitted, admitted::timestamptz AS died FROM ({days}) AS days"
    columns = columns_of(f"{server.url}&options=-cTimeZone%3D{zone}", query, dates={"admitted", "died"})
    np.testing.assert_array_equal(columns["died"].days, columns["admitted"].days)


def test_a_cohort_keeps_its_times_in_utc(tmp_path, database, monkeypatch):
    query = "SELECT *, CASE WHEN age > 86 THEN '2020-01-02 12:00+00'::timestamptz END AS died FROM patients"
    old, new = assert_old_cohort_goes_on(Clinic(tmp_path, path=database, query=query), monkeypatch, "died")
    assert (np.nanmax(old.days), np.nanmax(new.days)) == (18263.5, 18263.375)


@pytest.mark.parametrize(
    "ending", [";", "; -- done", " /* ; */ ;\n", " WHERE mrn <> $a$; -- $a$", r" WHERE mrn <> E'\';'"]
)
def test_a_query_may_end_in_any_way(database, ending):
    assert len(columns_of(database, f"SELECT age, '5%' AS share FROM patients{ending}")["age"].values) == 200


@pytest.mark.parametrize("cell", ["repeat('a', 200000)", "repeat('a', 200000)::bytea"])
def test_a_long_cell_is_refused_by_its_column(database, cell):
    with pytest.raises(DataError, match="column 2 of the query has a cell of more than 131,072 bytes"):
        local_table(database, f"SELECT age, {cell} AS letter FROM patients")


def test_a_server_that_is_down_or_ends_the_session_is_an_outage(database):
    with pytest.raises(StoreUnreachableError, match="refused"):
        local_table(f"postgresql://steward@127.0.0.1:{free_port()}/postgres", ALL)
    with pytest.raises(StoreUnreachableError, match=r"terminating connection|closed the connection"):
        local_table(database, "SELECT pg_terminate_backend(pg_backend_pid()) FROM patients")


def test_a_wrong_database_or_table_is_no_outage(database):
    for url, query in [(database.replace("/postgres?", "/absent?"), ALL), (database, "SELECT * FROM absent")]:
        with pytest.raises(DataError, match="does not exist"):
            local_table(url, query)
