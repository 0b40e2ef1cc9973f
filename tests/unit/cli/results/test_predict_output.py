"""The text and the CSV of ``fedjob predict``."""

import json
from types import SimpleNamespace

import pytest

from fedjob._cli import predict
from tests.integration.steering import invoke
from tests.unit.operator.api_samples import job

BINARY = {"outputs": [0, 1], "classes": [0, 1], "probabilities": [[0.933, 0.067], [0.25, 0.75]], "round": 6}
WORDS = {"0": "no", "1": "yes"}


@pytest.fixture
def printed(tmp_path, monkeypatch):
    def run(found, names, *options):
        monkeypatch.setattr("fedjob._results.source.RunFolder", lambda _: SimpleNamespace(load=job))
        monkeypatch.setattr(predict, "prediction", lambda *_, **__: (dict(found), names))
        done = invoke("predict", tmp_path, *options, cwd=tmp_path)
        assert done.exit_code == 0, done.stderr
        return done

    return run


def test_two_classes_show_the_probability_of_the_event(printed):
    assert printed(BINARY, WORDS).stdout.splitlines()[1:] == [
        "  0: no  (probability 0.933)  P(yes) = 0.067",
        "  1: yes  (probability 0.750)  P(yes) = 0.750",
    ]


def test_identifiers_name_the_rows_in_each_format(printed):
    found = BINARY | {"ids": ["007", "a,b"], "notes": ["a guess"]}
    done = printed(found, WORDS, "-o", "csv")
    assert (
        done.stdout == 'row,id,prediction,probability_no,probability_yes\n1,007,no,0.933,0.067\n2,"a,b",yes,0.25,0.75\n'
    )
    assert done.stderr == "note: a guess\n"
    assert "\n  007: no " in printed(found, WORDS).stdout
    assert json.loads(printed(found, WORDS, "-o", "json").stdout)["ids"] == found["ids"]


def test_held_out_rows_have_their_labels_in_csv(printed):
    done = printed({"outputs": [1.5, [1, 2]], "labels": [2.0, 3.0]}, {}, "-o", "csv")
    assert done.stdout == 'row,prediction,label\n1,1.5,2.0\n2,"[1, 2]",3.0\n'


def test_the_number_of_a_cox_model_is_explained(printed):
    done = printed({"outputs": [-1.0496, 800.0], "scale": "logHazardRatio"}, {})
    assert "  0: -1.0496  (log hazard ratio; hazard ratio 0.35)\n" in done.stdout
    assert "not a risk" in done.stderr
