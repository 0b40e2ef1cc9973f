"""The partition ByUser, with every data set that has users."""

import json

import numpy as np
import pyarrow as pa
import pyarrow.parquet as pq
import pytest

from fedjob_client._checks.shares import survey
from fedjob_client._datasets.disclosure import OWN_CLIENT
from fedjob_client._datasets.offer import Offer, OfferedData
from fedjob_client._datasets.partition import held_out_owners, owners
from fedjob_client._datasets.registry import load_dataset
from fedjob_client.errors import ClientError
from fedjob_protocol._messages.client_api import SurveyRequest
from fedjob_protocol._tables.summary import Question
from fedjob_protocol.config import DataConfig, PartitionConfig
from fedjob_workloads._tables.reading.held_out import held_out_of_each
from fedjob_workloads._tables.site.example_table import ExampleTable
from fedjob_workloads._tables.site.site_table import SiteTable
from fedjob_workloads._tables.site.statistics import summarise
from tests.support.example_sites import folders

# Some differ only in letter case, or beyond the digits of a float.
IDS = ["wrA", "wra", "9007199254740992", "9007199254740993", "f0001_41", "zoë"]
ROWS = [(10 * user + number, IDS[user]) for user in range(6) for number in range(5)]
"""A number whose tens are the user, and the id."""
KINDS = ["table", "parquet", "csv", "npz", "texts", "images"]


def write(folder, kind, rows=ROWS, **parameters):
    """Return the data of a manifest, without a partition."""
    numbers, ids = (np.array(column) for column in zip(*rows, strict=True))
    path, given = folder / "all.csv", {"label": "y"}
    if kind == "npz":
        path, given, sides = folder / "all.npz", {}, {"train": numbers % 10 > 0, "test": numbers % 10 == 0}
        arrays = {"x": numbers, "y": numbers % 2, "writer": ids}
        np.savez(path, **{f"{name}_{side}": array[at] for name, array in arrays.items() for side, at in sides.items()})
    elif kind == "parquet":
        pq.write_table(pa.table({"writer": ids, "x": numbers + 0.5, "y": numbers % 2}), path := folder / "all.parquet")
    elif kind == "texts":
        lines = (json.dumps({"text": f"text {at}", "writer": user, "y": at % 2}) for at, user in rows)
        (path := folder / "all.jsonl").write_text("\n".join(lines))
    elif kind == "images":
        for at, _ in rows:
            pytest.importorskip("PIL.Image").new("L", (4, 4), at).save(folder / f"{at}.png")
        path.write_text("file,writer,y\n" + "".join(f"{at}.png,{user},{at % 2}\n" for at, user in rows), "utf-8")
    else:
        path.write_text("writer,x,y\n" + "".join(f"{user},{at}.5,{at % 2}\n" for at, user in rows), "utf-8")
    name = "table" if kind == "parquet" else kind
    return {"name": name, "path": str(path), "parameters": given | {"user": "writer"} | parameters}


def config(data, index, count):
    return DataConfig(**data, partition=count and PartitionConfig(scheme="ByUser", index=index, count=count, seed=1))


def part(data, index=0, count=None, rows=ROWS):
    """Return the numbers of a client's training and held-out examples."""
    own = config(data, index, count)
    if own.name in ("csv", "npz"):
        found = load_dataset(own)
        assert found.train.x.shape[1] == 1
        assert found.train.users is None
        return [{int(at) for at in side.x[:, 0]} for side in (found.train, found.test)]
    site = SiteTable(own, "logistic") if own.name == "table" else ExampleTable(own)
    return [{rows[at][0] for at in side.numbers} for side in (site.train, site.test)]


def users(numbers):
    return {number // 10 for number in numbers}


@pytest.mark.parametrize("count", [6, 4])
@pytest.mark.parametrize("kind", KINDS)
def test_users_stay_whole_with_their_held_out_examples_in_any_order(tmp_path, kind, count):
    data = write(tmp_path, kind)
    parts = [part(data, index, count) for index in range(count)]
    assert sorted(user for train, _ in parts for user in users(train)) == list(range(6))
    for train, test in parts:
        assert users(train) == users(test)
        assert (len(train), len(test)) in ((4, 1), (8, 2))
    assert [set().union(*side) for side in zip(*parts, strict=True)] == part(data)  # as an evaluator has them
    clients = [{"index": at, "name": f"c-{at}", "data": config(data, at, count)} for at in range(count)]
    shares = survey(SurveyRequest(clients=clients, seed=1, model="logistic")).clients
    assert [share.examples for share in shares] == [len(train) for train, _ in parts]
    data = write(tmp_path, kind, ROWS[::-1])
    assert [users(part(data, at, count, ROWS[::-1])[0]) for at in range(count)] == [users(own) for own, _ in parts]


@pytest.mark.parametrize("kind", ["table", "csv", "texts"])
def test_the_examples_of_a_second_file_follow_their_users(tmp_path, kind):
    (tmp_path / "test").mkdir()
    others = ROWS[:4:-1]
    data = write(tmp_path, kind, testPath=write(tmp_path / "test", kind, others)["path"])
    for index in range(6):
        assert users(part(data, index, 6, others * 2)[1]) == users(part(data, index, 6)[0]) - {0}


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.parametrize(
    ("rows", "parameters", "count", "message"),
    [
        (ROWS, {}, 7, "have 6 users, too few for 7 clients"),
        (ROWS, {"user": "author"}, 2, "has no (column 'author' for the user|array author_train)"),
        ([*ROWS, (7, "")], {}, 2, "has no id"),
    ],
)
def test_errors_name_the_cause_and_no_id(tmp_path, kind, rows, parameters, count, message):
    with pytest.raises(ClientError, match=message) as raised:
        part(write(tmp_path, kind, rows, **parameters), 0, count)
    assert not any(user in str(raised.value) for user in IDS)


@pytest.mark.parametrize("kind", ["table", "csv", "texts"])
def test_the_label_cannot_be_the_user(tmp_path, kind):
    with pytest.raises(ClientError, match=r"data\.parameters\.user"):
        part(write(tmp_path, kind, user="y"), 0, 2)


@pytest.mark.parametrize("kind", ["table", "csv", "texts", "images"])
def test_a_member_takes_no_column_of_users(tmp_path, kind):
    none = frozenset()
    offer = Offer(own=none, chosen={"user"}, columns=none, label_place=None, min_cell=1)
    read = {"table": lambda data: SiteTable(data, "logistic"), "csv": lambda data: load_dataset(data).train}
    with pytest.raises(ClientError, match=r"data\.parameters\.user: is for simulations, not for a site's data"):
        read.get(kind, ExampleTable)(OfferedData(**write(tmp_path, kind), offer=offer))


def test_a_folder_of_pictures_has_no_column_of_users(tmp_path):
    data = {"name": "images", "path": str(folders(tmp_path, count=2)), "parameters": {"user": "writer"}}
    with pytest.raises(ClientError, match=r"a folder has no column for data\.parameters\.user"):
        part(data, 0, 2)


def test_a_data_set_without_users_is_refused():
    with pytest.raises(ClientError, match="ByUser needs the user of each example"):
        load_dataset(config({"name": "synthetic-logistic"}, 0, 2))


@pytest.mark.parametrize("ignore", [[], ["writer"]])
def test_the_survey_knows_neither_the_column_nor_its_ids(tmp_path, ignore):
    site = SiteTable(config(write(tmp_path, "table", ignore=ignore), 0, 1), "logistic")
    summary = summarise(site, Question(), OWN_CLIENT)
    assert [column.key for column in summary.columns] == ["x"]
    assert not any(word in summary.model_dump_json() for word in ["writer", *IDS])


def test_without_a_user_the_patients_are_dealt_whole(tmp_path):
    data = write(tmp_path, "texts", user=None, group="writer")
    parts = [part(data, index, 2) for index in range(2)]
    found = [user for sides in parts for side in sides for user in users(side)]
    assert sorted(found) == list(range(6))


def test_each_user_keeps_an_example_to_train_on_and_units_stay_together():
    owner = np.repeat([5, 3, 9], [1, 2, 10])
    assert np.bincount(owner[held_out_of_each(owner, 0.9)], minlength=10)[[5, 3, 9]].tolist() == [0, 1, 9]
    assert not held_out_of_each(owner, 0).any()
    assert held_out_of_each(np.zeros(6, int), 0.2, np.array([7, 2, 7, 2, 8, 8])).tolist() == [0, 1, 0, 1, 0, 0]


def test_unseen_users_go_whole_to_the_clients_without_held_out_examples():
    scheme, train, test = PartitionConfig(scheme="ByUser", index=0, count=3), np.arange(3), np.array([1, 8, 9, 8])
    found = held_out_owners(train, test, scheme, (train, test))
    assert found[0] == owners(train, scheme, train)[1]
    assert found[1] == found[3]
    assert set(found) == {0, 1, 2}
