"""Which numberings of classes contradict each other, and what a client tells of them."""

import pytest

from fedjob_client._tasks.transfer.aggregator import training_header
from fedjob_protocol._records.model_signature import (
    MAX_CLASS_NUMBER,
    MAX_TAGS,
    Meaning,
    disagreement,
    numbering_of,
    witnesses,
)
from fedjob_protocol.aggregator_api import TrainingReport


def listed(names):
    return {name: number for number, name in enumerate(names)}


def compared(*classes, hides=(False, False, False)):
    told = [Meaning(classes=numbering_of(own, hides_names=hide)) for own, hide in zip(classes, hides, strict=False)]
    return disagreement(enumerate(told), "site{}".format)


@pytest.mark.parametrize("hides", [(False, False), (True, True), (True, False)])
@pytest.mark.parametrize(
    ("first", "second", "agree"),
    [
        ("abc", "abc", True),
        ("abcd", "ab", True),
        ("abc", "bc", False),
        ("abc", "ac", False),
        ("abc", "acb", False),
        ("ab", "cd", False),
        ("a", "b", False),
    ],
)
def test_a_missing_or_moved_class_is_found_unless_it_is_the_last(first, second, agree, hides):
    assert (compared(listed(first), listed(second), hides=hides) is None) == agree
    assert (compared(listed(second), listed(first), hides=hides) is None) == agree


def test_parts_of_one_list_and_merged_classes_agree():
    assert compared({"a": 0, "c": 2}, {"b": 1, "c": 2}, {"c": 2, "also c": 2}) is None
    assert compared({"a": 0}, {"a": 1})


def test_two_later_clients_are_compared_with_each_other():
    assert "at site2 and at site1" in compared(listed("a"), listed("ab"), listed("ac"))


def test_hidden_lists_that_cannot_be_compared_are_refused():
    assert "too different" in compared(listed("abcdefgh"), listed("ab"), hides=(True, True))


def test_a_hidden_list_tells_64_bits_at_most_and_none_about_one_name_alone():
    assert numbering_of(listed("ab"), hides_names=True).model_dump().keys() == {"count", "checks"}
    assert len(numbering_of(listed("ab"), hides_names=True).checks) == 1
    assert len("".join(numbering_of(listed("abcdefgh"), hides_names=True).checks)) == 16


@pytest.mark.parametrize("count", [MAX_TAGS, 50_000])
def test_any_list_fits_into_the_header_of_an_upload(count):
    classes = {f"\udc80{number}": MAX_CLASS_NUMBER - number for number in range(count)}
    report = TrainingReport(meaning=Meaning(classes=numbering_of(classes, hides_names=False)), metrics={"loss": 1.0})
    assert TrainingReport.model_validate_json(training_header(report)) == report


def test_a_record_lists_each_meaning_once():
    kept = witnesses([(4, Meaning(base="aaaa")), (5, Meaning(base="aaaa"))])
    assert [each.client for each in witnesses([(kept[0].client, kept[0]), (6, Meaning(base="aaaa"))])] == [4]
