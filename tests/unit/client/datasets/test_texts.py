import csv
import gzip
import json
import pickle
import tracemalloc

import pyarrow as pa
import pyarrow.parquet
import pytest

from fedjob_client._datasets.examples import PromptAnswer
from fedjob_client._datasets.offer import Offer, OfferedData
from fedjob_client.errors import ClientError, DataError, RefusedError, public_message
from fedjob_workloads._tables.media.text_files import read_texts
from tests.support.example_sites import alone, client, jsonl, surveyed

NOTES = [
    {"note": f'Total: {at} Größen, "so" it is;\n  really', "urgent": at % 2 == 0, "mrn": f"m{at // 4}"}
    for at in range(40)
]
CHAT = [{"role": "user", "content": "Hi, you"}, {"role": "assistant", "content": "Hello"}]
LABELLED = {"text": "note", "label": "urgent"}


def written(path, rows):
    if path.suffix in (".csv", ".tsv"):
        with path.open("w", newline="", encoding="utf-8-sig") as file:
            writer = csv.DictWriter(file, rows[0], delimiter="\t" if path.suffix == ".tsv" else ",")
            writer.writeheader()
            writer.writerows(
                {key: json.dumps(at) if isinstance(at, list) else at for key, at in row.items()} for row in rows
            )
    elif path.suffix == ".parquet":
        pyarrow.parquet.write_table(pa.Table.from_pylist(rows), path)
    elif path.suffix == ".json":
        path.write_text(json.dumps(rows, indent=2))
    elif path.suffix == ".gz":
        path.write_bytes(gzip.compress(jsonl(path, rows).read_bytes()))
    elif path.suffix == ".ndjson":
        path.write_bytes(jsonl(path, rows).read_text("utf-8").replace("\n", "\r\n\r\n").encode("utf-16"))
    else:
        jsonl(path, rows)
    return path


SUFFIXES = [".jsonl", ".csv", ".tsv", ".parquet", ".json", ".jsonl.gz", ".ndjson"]


def pairs(split):
    return set(zip(split.x, split.y.tolist(), strict=True))


@pytest.mark.parametrize("suffix", SUFFIXES)
def test_every_format_gives_the_same_examples_in_any_order(tmp_path, suffix):
    data = alone("texts", written(tmp_path / f"a{suffix}", NOTES[::-1]), group="mrn", **LABELLED)
    assert pairs(data.train) | pairs(data.test) == {(row["note"], row["urgent"]) for row in NOTES}
    assert (len(data.test), data.num_classes) == (8, 2)
    assert pairs(data.test) == pairs(alone("texts", jsonl(tmp_path / "b.jsonl", NOTES), group="mrn", **LABELLED).test)
    assert list(pickle.loads(pickle.dumps(data.test.x))) == list(data.test.x)


@pytest.mark.parametrize("suffix", [".jsonl", ".csv", ".parquet"])
@pytest.mark.parametrize(
    ("row", "expected"),
    [
        ({"text": "NA"}, "NA"),
        ({"text": "a; b | c: d"}, "a; b | c: d"),
        ({"Prompt": "a", "completion": "b"}, PromptAnswer("a", "b")),
        ({"instruction": "Add", "input": "1 2", "output": 3}, PromptAnswer("Add\n\n1 2", "3")),
        ({"messages": CHAT}, CHAT),
        ({"conversations": [{"from": "human", "value": "Hi, you"}, {"from": "gpt", "value": "Hello"}]}, CHAT),
    ],
)
def test_the_content_is_found_by_its_usual_names(tmp_path, suffix, row, expected):
    survey, (data,) = surveyed("texts", [written(tmp_path / f"a{suffix}", [row] * 25)])
    assert (survey.errors, survey.warnings, data.num_classes) == ((), (), None)
    assert (list(data.train.x), data.train.y.tolist(), data.train.y.dtype) == ([expected] * 20, [0] * 20, "int64")


def test_a_txt_file_has_a_text_in_each_line(tmp_path):
    (path := tmp_path / "a.txt").write_bytes(b'\xef\xbb\xbfOne, two\r\n\r\n"Three\n')
    assert list(alone("texts", path, heldOut=0).train.x) == list(read_texts(path, LABELLED)) == ["One, two", '"Three']


def test_patients_stay_together(tmp_path):
    path, patient = jsonl(tmp_path / "a.jsonl", NOTES), {row["note"]: row["mrn"] for row in NOTES}
    assert "'mrn' repeats" in surveyed("texts", [path], **LABELLED)[0].errors[0]
    data = alone("texts", path, group="mrn", ignore=["mrn"], **LABELLED)
    assert len(data.test) == 8
    assert {*map(patient.get, data.train.x)}.isdisjoint(map(patient.get, data.test.x))


def test_empty_texts_and_labels_are_counted(tmp_path):
    rows = [*NOTES, {"note": " ", "urgent": True}, {"urgent": True}, *[{"note": "a", "urgent": None}] * 6]
    survey, (data,) = surveyed("texts", [jsonl(tmp_path / "a.jsonl", rows)], ignore=["mrn"], **LABELLED)
    assert len(data.train) + len(data.test) == 40
    assert survey.warnings[0].startswith("a: 2 examples have no text or no answer, and are left out")
    assert "a: 6 texts without a label are left out" in survey.notes


@pytest.mark.parametrize(
    ("name", "content", "parameters", "message"),
    [
        ("a.jsonl", '{"text": "a"}\n\n{"text": "meier', {}, "line 3 is not valid JSON"),
        ("a.jsonl", '{"text": "a"}\n"meier"', {}, "line 2 is no JSON object"),
        ("a.jsonl", "", {}, "has no example"),
        ("a.jsonl", '{"text": "meier"}', {"maxCharacters": 4}, "line 1 has 5 characters, the limit is 4"),
        ("a.jsonl", '{"text": ["meier"]}', {}, "line 1 has several values in column 'text'"),
        ("a.jsonl", '{"text": "a", "y": ["meier"]}', {"label": "y"}, "line 1 has several values in column 'y'"),
        ("a.jsonl", '{"messages": [{"content": "meier"}]}', {}, "line 1 has a message without a role"),
        ("a.jsonl", '{"messages": [{"role": "user", "content": "meier"}]}', {}, "has no example with a text or an"),
        ("a.jsonl", '{"notes": "meier"}', {"text": "note"}, "no column 'note' for the text; it has notes; if you mean"),
        ("a.jsonl", '{"text": "meier"}', {"prompt": "text"}, "name either text, or prompt and answer"),
        ("a.jsonl", '{"text": "meier"}', {"label": "text"}, "is also the text"),
        ("a.jsonl", '{"text": "meier"}', {"classes": 2}, "needs a label"),
        ("a.jsonl", '{"text": "a", "p": "meier"}\n{"text": "b"}', {"group": "p"}, "line 2 has no patient"),
        ("a.csv", "meier is ill,bad\nall is well,1\nso is this,2", {"text": "note"}, "has no column 'note'"),
        ("a.csv", "text,y\na,1\nb,1\nb,meier,is,ill", {}, "line 4 "),
        ("a.csv", "text,y\na,1\n" + "meier" * 30_000 + ",1", {}, "line 3 has a cell of more than 131,072 bytes"),
    ],
    ids=lambda value: str(value)[:30],
)
def test_a_refusal_quotes_no_text(tmp_path, name, content, parameters, message):
    (tmp_path / name).write_text(content)
    with pytest.raises(ClientError, match=message) as raised:
        alone("texts", tmp_path / name, **parameters)
    assert "meier" not in f"{raised.value} {public_message(raised.value)}".replace(str(tmp_path), "")


def test_jsonl_stays_on_the_disk_and_a_change_is_noticed(tmp_path):
    path = jsonl(tmp_path / "a.jsonl", [{"text": f"{at:03} " * 12_500} for at in range(200)])
    alone("texts", jsonl(tmp_path / "imports.jsonl", [{"text": "a"}] * 9))
    tracemalloc.start()
    try:
        data = alone("texts", path, heldOut=0)
        assert tracemalloc.get_traced_memory()[1] < path.stat().st_size / 5
    finally:
        tracemalloc.stop()
    assert data.train.x[7].startswith("007 ")
    path.write_bytes(path.read_bytes().replace(b"007", b"008"))
    with pytest.raises(DataError, match="has changed since it was read"):
        data.train.x[7]


def test_inputs_need_neither_labels_nor_answers_and_keep_their_rows(tmp_path):
    assert list(read_texts(b'{"note": "a"}\n{"note": null}\n{"note": "b"}', LABELLED)) == ["a", "", "b"]
    assert list(read_texts(b"text\nb c\n", LABELLED | {"group": "mrn"})) == ["b c"]
    assert list(read_texts(b"q\nwhy\n", {"prompt": "q", "answer": "a"})) == [PromptAnswer("why", "")]
    assert list(read_texts(jsonl(tmp_path / "a.jsonl", [{"messages": CHAT[:1]}]), {})) == [CHAT[:1]]


def offered(path, parameters, *, chosen=(), withheld=()):
    terms = {"columns": set(), "label_place": None, "min_cell": 5, "withheld": withheld}
    offer = Offer(own=parameters.keys() - {*chosen}, chosen=chosen, **terms)
    return OfferedData(name="texts", path=str(path), parameters=parameters, offer=offer)


def test_a_job_cannot_use_what_a_member_withholds(tmp_path):
    path = jsonl(tmp_path / "a.jsonl", [row | {"name": f"meier{at}"} for at, row in enumerate(NOTES)])
    assert client(offered(path, LABELLED | {"oneRowPerPatient": True})).num_examples == 32
    for parameters in ({"text": "name"}, {"text": "note", "label": "name"}):
        with pytest.raises(RefusedError, match="only the site's policy may set"):
            client(offered(path, parameters, chosen=parameters.keys()))
    with pytest.raises(DataError, match="no column 'urgent'") as raised:
        client(offered(path, LABELLED | {"ignore": ["urgent"]}))
    assert public_message(raised.value) == "its file has no column 'urgent' for the label"
    with pytest.raises(DataError, match="no column 'note'"):
        client(offered(path, LABELLED, withheld={"note"}))
    with pytest.raises(RefusedError, match="only the site's policy may set heldOut"):
        client(offered(path, LABELLED | {"heldOut": 0.1}, chosen={"heldOut"}))
