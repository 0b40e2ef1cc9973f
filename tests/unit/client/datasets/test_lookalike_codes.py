"""Codes such as 250.1 and 250.10 stay apart in every spelling of a table or a rule, or are refused."""

import pytest

from fedjob_agent._policy.policy_file import parse_policy
from fedjob_client.errors import DataError
from fedjob_protocol._storage.yaml_files import YamlError, read_documents
from fedjob_workloads._tables.reading.options import FileFormat, Wanted
from fedjob_workloads._tables.reading.reader import read_table


def levels(folder, codes, **rule):
    file = folder / "codes.csv"
    file.write_text("code;age\n" + "".join(f"{code};{age}\n" for age in range(40, 50) for code in codes))
    wanted = Wanted(categorical=frozenset({"code"}), refuses_lookalikes=True)
    return set(read_table(file, FileFormat(recode={"code": rule}), wanted).columns["code"].levels)


@pytest.mark.parametrize("codes", [("714.3", "714.30"), ("714,3", "714,30")])
def test_two_spellings_stay_apart_with_either_decimal_mark(tmp_path, codes):
    assert levels(tmp_path, codes, verbatim=True) == {"'714.3'", "'714.30'"}
    assert levels(tmp_path, codes, values={"714.3": "juvenile", "714.30": "other"}) == {"juvenile", "other"}
    assert levels(tmp_path, codes, verbatim=True, missing=["714.30"]) == {"'714.3'"}
    assert len(levels(tmp_path, codes, values={"714.30": "714.3"})) == 1
    for rule in ({}, {"values": {"714.3": "juvenile"}}):
        with pytest.raises(DataError, match="is the same number as"):
            levels(tmp_path, codes, **rule)


def test_a_comma_before_thousands_is_no_second_spelling(tmp_path):
    assert len(levels(tmp_path, ("1", "1,000", "none"))) == 3


@pytest.mark.parametrize("parse", [read_documents, parse_policy])
def test_a_key_that_would_lose_its_last_zero_needs_quotes(parse):
    assert parse('{"714.30": a, 1.0: b, 10: c, factor: 0.50}')
    with pytest.raises(YamlError, match=r"714\.30 would be read as 714\.3; put it in quotes"):
        parse("values: {714.30: other}")


def test_a_verbatim_missing_code_needs_quotes():
    with pytest.raises(ValueError, match="in quotes"):
        FileFormat(recode={"code": {"verbatim": True, "missing": [714.30]}})
