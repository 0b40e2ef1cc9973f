"""The YAML reader's compatibility with kubectl, and its limits."""

import json
import re
from pathlib import Path

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from fedjob_protocol._storage.yaml_files import YamlError, read_documents

GOLDEN = json.loads((Path(__file__).parents[3] / "data/yaml_scalars/kubectl.json").read_text(encoding="utf-8"))


def read(text):
    documents = read_documents(text)
    assert len(documents) <= 1
    return documents[0] if documents else None


def same(ours, theirs):
    """Compare as JSON: 1 and 1.0 are equal, true and 1 are not."""
    if isinstance(ours, bool) or isinstance(theirs, bool) or ours is None or theirs is None:
        return ours is theirs
    if isinstance(ours, dict) and isinstance(theirs, dict):
        return ours.keys() == theirs.keys() and all(same(ours[key], theirs[key]) for key in ours)
    if isinstance(ours, list) and isinstance(theirs, list):
        return len(ours) == len(theirs) and all(map(same, ours, theirs))
    if isinstance(ours, int | float) and isinstance(theirs, int | float):
        return ours == (float(theirs) if isinstance(ours, float) else theirs)
    return type(ours) is type(theirs) and ours == theirs


def disagreements(cases):
    found = []
    for text, answer in cases:
        try:
            ours = read(text)
        except YamlError as error:
            if "error" not in answer:
                found.append((text, answer, str(error)))
        else:
            if "error" in answer or not same(ours, json.loads(answer["json"])):
                found.append((text, answer, ours))
    return found


def test_scalars_keys_and_documents_are_parsed_as_in_kubectl():
    scalars = GOLDEN["scalars"]
    cases = [(f"k: {case['text']}\n", case["value"]) for case in scalars]
    cases += [(f"{case['text']}: v\n", case["key"]) for case in scalars if "key" in case]
    cases += [(case["text"], case["answer"]) for case in GOLDEN["documents"]]
    assert len(cases) > 600
    assert disagreements(cases) == []


@pytest.mark.parametrize("text", ["1e1", "10.0", "0o12", "0xA", "1_0", "+10", "012", "0b1010"])
def test_numbers_without_a_fraction_are_integers(text):
    value = read(text)
    assert value == 10
    assert type(value) is int


def test_thousands_of_digits_are_parsed_quickly():
    for digits in ("9" * 100_000, "0x" + "f" * 100_000):
        with pytest.raises(YamlError, match="is not a number that JSON can hold"):
            read(digits)
    assert read("0." + "1" * 100_000) == pytest.approx(1 / 9)


words = st.text(st.characters(categories=["L", "N", "P"]), max_size=6)
json_values = st.recursive(
    st.none() | st.booleans() | st.integers(-(2**63), 2**64 - 1) | words,
    lambda inner: st.lists(inner, max_size=3) | st.dictionaries(words, inner, max_size=3),
    max_leaves=8,
)


@pytest.mark.costly
@given(st.dictionaries(words, json_values, max_size=3))
def test_json_is_read_as_json(document):
    assert read(json.dumps(document, ensure_ascii=False)) == document


FRAGMENTS = ["a", "b: ", "- ", "[", "]", "{", "}", ", ", ": ", "\n", "\n  ", "'", '"', "&x ", "*x", "<<: ", "!!int "]
FRAGMENTS += [
    "?",
    "# ",
    "\t",
    "|\n",
    "---\n",
    "1e3",
    "0x_",
    "~",
    "%",
    "\x00",
    "\u2028",
    "é",
    "\u0665",
    "...",
    "!",
    "\\u",
]


@pytest.mark.costly
@settings(max_examples=300)
@given(st.lists(st.sampled_from(FRAGMENTS), max_size=12).map("".join))
def test_any_text_gives_json_or_a_one_line_error(text):
    try:
        answer = [json.dumps(document, allow_nan=False) for document in read_documents(text)]
    except YamlError as error:
        answer = str(error)
    assert isinstance(answer, list) or re.fullmatch("line [0-9]+: [^\n]+", answer)


@pytest.mark.parametrize(
    ("text", "line"),
    [
        ("a: 1\nb:\n\tc: 1\n", "line 3: a tab cannot indent; use spaces"),
        ("a: 1\nb: 2\na: 3\n", 'line 3: "a" is given twice; the first is in line 1'),
        ("a: {b: 1, b: 2}\n", 'line 1: "b" is given twice; the first is in line 1'),
        ("1: a\n0x1: b\n", 'line 2: "1" is given twice; the first is in line 1'),
        ("a: .inf\n", "line 1: .inf is not a number that JSON can hold"),
        ("a: *b\n", "line 1: found undefined alias 'b'"),
        ("a: &b\n  c: *b\n", "line 2: alias *b contains itself"),
        ("a:\n  <<: 5\n", "line 2: << needs a mapping, or a list of mappings"),
        ("? [a]\n: b\n", "line 1: null, a mapping or a list cannot be a key; use quotes"),
        ("~: a\n", "line 1: null, a mapping or a list cannot be a key; use quotes"),
        ("a: !!int x\n", "line 1: tags such as tag:yaml.org,2002:int are not supported"),
        ('a: "\\ud800"\n', "line 1: a \\u escape is half a character; write the whole one as \\U and eight digits"),
        ("a: 1\nb: \x07\n", "line 2: character U+0007 is not allowed"),
        ("[" * 101, "line 1: nested more than 100 levels deep"),
    ],
)
def test_an_error_is_one_line_with_its_location(text, line):
    with pytest.raises(YamlError) as caught:
        read_documents(text)
    assert str(caught.value) == line


@pytest.mark.parametrize("merge", ["", "<<: *a{0}, "])
def test_alias_expansion_is_bounded(merge):
    rows = ["a0: &a0 {k0: [x, x, x, x, x, x, x, x, x, x]}"]
    for level in range(1, 9):
        aliases = ", ".join([f"*a{level - 1}"] * 10)
        rows.append(f"a{level}: &a{level} {{{merge.format(level - 1)}k{level}: [{aliases}]}}")
    with pytest.raises(YamlError, match="the aliases expand to too many values"):
        read_documents("\n".join(rows))


def test_empty_documents_do_not_count():
    assert read_documents("---\n# nothing\n---\na: 1\n---\n") == [{"a": 1}]
