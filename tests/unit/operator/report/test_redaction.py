"""Reports, model cards and tracked runs have no value that could be a secret."""

import json

import pytest

from fedjob._results.card import model_card
from fedjob_operator._api.spec import ClientGroup
from fedjob_operator._report.plain_text import as_plain_text
from fedjob_operator._report.redaction import WITHHELD, base_name, shown, shown_arguments, shown_spec
from fedjob_operator._report.spreadsheet import as_csv
from fedjob_operator._report.webpage import as_html
from tests.support.builders import a_job
from tests.unit.operator.report.test_training import report, script


@pytest.mark.parametrize(
    ("given", "expected"),
    [
        ("--lr 3e-4 --epochs=30 -b 4096 --steps 25000 --shift -0.5 --amp", None),
        ("model.depth=4 +ema=true", None),
        ("hunter2 /data/ward 12", "? ? ?"),
        ("--db-pass hunter2 --auth=a:b --data /ward", "--db-pass ? --auth=? --data ?"),
        ("--pin 4711 --password=123456 --code 0042 --key 4711.25", "--pin ? --password=? --code ? --key ?"),
        ("--auth ada=hunter2 -phunter2 aHVudGVy==", "--auth ? ? ?"),
        ("--debug --lr=0.1 -- --hunter2 a=1", "--debug --lr=0.1 ? ? ?"),
    ],
)
def test_arguments_keep_their_names_and_plain_numbers(given, expected):
    group = ClientGroup(name="a", replicas=1, trainer="train.py", args=tuple(given.split()))
    assert shown_arguments(group).replace(WITHHELD, "?") == (expected or given)


def test_free_values_keep_their_shape():
    given = {"sizes": [64, 1024], "rate": 1e-05, "pin": 4711.0, "db": {"user": "ada", "/ward": True}}
    expected = {"sizes": [64, 1024], "rate": 1e-05, "pin": WITHHELD, "db": {"user": WITHHELD, WITHHELD: True}}
    assert shown(given) == expected


@pytest.mark.parametrize(
    ("base", "name"), [("lab/bert", "lab/bert"), ("./ward/bert/", "bert"), ("a/b/c", "c"), (r"C:\ward\bert", "bert")]
)
def test_a_base_is_named_without_its_path(base, name):
    assert base_name(base) == name


def test_no_output_has_a_text_that_the_job_passes_to_its_code():
    free = {"login": "hunter2", "width": 12}
    template = {"spec": {"containers": [{"name": "client", "env": [{"name": "A", "value": "hunter2"}]}]}}
    job = a_job().having(
        model={"name": "own", "parameters": free, "initFrom": {"file": "s3://hunter2/start"}},
        strategy={"name": "own:Mean", "parameters": free},
        training={"parameters": free},
        data={"name": "own", "path": "/hunter2", "parameters": {"name": "hunter2"}},
        clientGroups=[script("hunter2", "--auth", "hunter2", template=template)],
        results={"url": "s3://hunter2/out"},
    )
    document, built = report(job), job.committed(2).build()
    card, tracked = model_card(built, 2, "sha256:0", {}, []), shown_spec(built.spec)
    for text in (as_html(document), as_csv(document), as_plain_text(document), json.dumps(card), json.dumps(tracked)):
        assert ("hunter2" in text, "width" in text) == (False, True)
    assert "own:Mean (login (withheld), width 12)" in document.methods
    assert (tracked["clientPods"], tracked["clientGroups"][0]["trainer"]) == ("PerJob", "train.py")
