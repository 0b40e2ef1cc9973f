"""Documents that are nested more deeply than Python's parser can read."""

import json

import pytest

from fedjob_operator._adapters.kube.nesting import MAX_DEPTH, cut, is_nested


def nested(levels, inner="1"):
    return ('{"a":' * levels + inner + "}" * levels).encode()


@pytest.mark.parametrize("levels", [2_000, 9_900, 10_002])
def test_only_overly_nested_values_are_dropped(levels):
    raw = b'{"metadata": {"name": "j"}, "spec": ' + nested(levels) + b', "status": {"phase": "Pending"}}'
    document = json.loads(cut(raw))
    assert (document["metadata"], document["status"]) == ({"name": "j"}, {"phase": "Pending"})
    value, depth = document["spec"], 1
    while value:
        value, depth = value["a"], depth + 1
    assert depth == MAX_DEPTH


def test_the_limit_is_exact():
    assert cut(nested(4), 4) == nested(4)
    assert cut(nested(5), 4) == nested(5, "").replace(b'{"a":}', b"{}")
    assert cut(b"[[[1], {}], [[2, [3]]]]", 2) == b"[[[], {}], [[]]]"
    assert cut(b"<html>", 2) == b"<html>"


def test_brackets_in_strings_do_not_count():
    raw = json.dumps({"[[[[": ["{{{{", '"[[[[', "\\", "}}}}", '\\"']}).encode()
    assert not is_nested(raw, 2)
    assert is_nested(raw, 1)
    # Each real level has a string beside it that would close it.
    disguised = b'{"}":' * 3_000 + b"1" + b',"{":1}' * 3_000
    assert json.loads(cut(disguised, 1)) == {"}": {}, "{": 1}
