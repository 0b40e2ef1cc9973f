"""A policy or a manifest is read as its author's editor has saved it, and a forgotten value drops no protection."""

import pytest

from fedjob_agent._policy.policy_file import parse_policy, read_rules
from fedjob_client.errors import SettingsError
from fedjob_protocol._storage.yaml_files import read_manifest


@pytest.mark.parametrize("encoding", ["utf-8", "utf-16-le", "utf-16-be"])
def test_a_file_with_a_byte_order_mark_is_read(tmp_path, encoding):
    file = tmp_path / "saved.yaml"
    file.write_bytes("\ufeffreport:\r\n  metrics: [Güte]\r\n".encode(encoding))
    assert read_rules(file).report.metrics == ("Güte",)
    file.write_bytes("\ufeffapiVersion: a\r\nkind: Łódź\r\n".encode(encoding))
    assert read_manifest(file) == {"apiVersion": "a", "kind": "Łódź"}


@pytest.mark.parametrize(
    "text",
    [
        "data:\n  visits:\n    group:\n    path: visits.csv",
        "data:\n  visits:\n    group: ''",
        "data:\n  visits:\n    split: # later",
        "\nreport:\n  metrics:",
        "\nlimits:\n  jobs:",
    ],
)
def test_a_blank_protection_is_refused_with_its_line(tmp_path, text):
    (file := tmp_path / "site.yaml").write_text(text)
    with pytest.raises(SettingsError, match=r"line 3: .* has no value; give it one, or remove the line"):
        read_rules(file)


def test_a_column_may_be_called_group_and_null_is_a_value():
    policy = parse_policy("data:\n  visits:\n    group: null\n    offer:\n      group:")
    assert policy["data"]["visits"] == {"group": None, "offer": {"group": None}}
