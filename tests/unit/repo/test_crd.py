"""The generated CRD meets the requirements of the API server and of its readers."""

import importlib
import json

import pytest

from fedjob_operator._api.packed_status import PACKED
from tests.support.repository import ROOT

MAX_BYTES = 200 * 1024
"""A client-side apply writes all of it, as JSON without spaces, into an annotation of at most 262,144 bytes."""


@pytest.fixture
def crd(monkeypatch):
    monkeypatch.syspath_prepend(str(ROOT / "docs"))
    return importlib.import_module("generator.crd")


@pytest.fixture
def nodes(crd):
    """Collect every schema below spec and status, with its path."""
    schema = crd.document()["spec"]["versions"][0]["schema"]["openAPIV3Schema"]
    return {path: node for part in ("spec", "status") for path, node in walk(part, schema["properties"][part])}


def walk(path, node):
    yield path, node
    for name, field in node.get("properties", {}).items():
        yield from walk(f"{path}.{name}", field)
    if "items" in node:
        yield from walk(f"{path}[]", node["items"])


def test_the_crd_is_small_enough_for_client_side_apply(crd):
    text = json.dumps(crd.document(), separators=(",", ":"))
    escapes = sum(text.count(character) for character in "<>&")  # kubectl writes each with six bytes
    assert len(text) + 5 * escapes < MAX_BYTES


def test_every_field_is_described_unless_it_is_part_of_a_packed_one(nodes):
    packed = tuple(f"status.{field}{separator}" for field in PACKED for separator in ".[")
    fields = {path: node for path, node in nodes.items() if not path.endswith("[]") and not path.startswith(packed)}
    assert [path for path, node in fields.items() if not node.get("description")] == []


def test_every_string_and_list_is_bounded(nodes):
    strings = {path: node for path, node in nodes.items() if node.get("type") == "string"}
    lists = {path: node for path, node in nodes.items() if node.get("type") == "array"}
    assert strings
    assert lists
    assert [path for path, node in strings.items() if not {"maxLength", "enum"} & set(node)] == []
    assert [path for path, node in lists.items() if "maxItems" not in node] == []


def test_every_list_declares_its_merge_type(nodes):
    kinds = {path: node["x-kubernetes-list-type"] for path, node in nodes.items() if "items" in node}
    assert {path for path, kind in kinds.items() if kind == "map"} == {"spec.clientGroups", "status.conditions"}
    assert {path for path, kind in kinds.items() if kind == "set"} == {"spec.clientGroups[].external.members"}
    assert set(kinds.values()) == {"map", "atomic", "set"}


def test_the_schema_is_structural(nodes):
    for path, node in nodes.items():
        assert not {"$ref", "$defs", "oneOf", "allOf", "const", "title"} & set(node), path
        assert not {"additionalProperties", "properties"} <= set(node), path
        assert "anyOf" not in node or node["x-kubernetes-int-or-string"], path
        assert ("type" in node) != node.get("x-kubernetes-int-or-string", False), path
        assert None not in node.get("enum", ()), path


def test_the_status_schema_has_no_defaults_or_validation_rules(nodes):
    status = {path: set(node) for path, node in nodes.items() if path.startswith("status")}
    assert [path for path, keys in status.items() if keys & {"default", "x-kubernetes-validations"}] == []


def test_rule_messages_are_sentence_fragments(nodes):
    rules = [rule for node in nodes.values() for rule in node.get("x-kubernetes-validations", ())]
    assert len(rules) > 50
    assert [rule for rule in rules if not rule["message"][0].islower() or "\n" in rule["rule"]] == []


def test_an_unknown_keyword_is_not_silently_dropped(crd):
    definitions = {"X": {"type": "object", "description": "X.", "properties": {"a": {"multipleOf": 3}}}}
    with pytest.raises(ValueError, match="multipleOf"):
        crd.Structural(definitions, rules={}).status("X")
