"""Messages say "missing value" and "image", although identifiers say ``gap`` and ``picture``."""

import ast
import re
from collections.abc import Iterator

from tests.support.repository import DISTRIBUTIONS, ROOT, source_modules

AVOIDED = re.compile(r"(?<![\w.])(gap|picture)s?\b", re.IGNORECASE)
NOT_MESSAGES = {
    "fedjob_client._datasets.reading.keys": {"GAPS"},  # in __all__
    "fedjob_client._datasets.media.picture_folders": {"picture"},  # the name of a folder
    # Notes in the stored runs of released versions.
    "fedjob_operator._report.row_counts": {" pictures without a label are left out", " rows with gaps are left out"},
    # Keys on which all versions must agree.
    "fedjob_protocol._schemas.withheld": {"gaps "},
    "fedjob_workloads._studies.rounds.census": {"gaps"},
    "fedjob_workloads._studies.sections.flow": {"gaps"},
}
STYLE = re.compile(r"<style.*?</style>", re.DOTALL)


def strings(source: str) -> Iterator[str]:
    """Yield the strings of a module, with the fixed parts of f-strings and without docstrings."""
    nodes = list(ast.walk(ast.parse(source)))
    docstrings = {node.value for node in nodes if isinstance(node, ast.Expr)}
    for node in nodes:
        if isinstance(node, ast.Constant) and isinstance(node.value, str) and node not in docstrings:
            yield node.value


def test_messages_say_missing_value_and_image():
    found = {}
    for module, file in source_modules().items():
        source = file.read_text(encoding="utf-8")
        if not any(word in source.lower() for word in ("gap", "picture")):  # parsing every module is slow
            continue
        if texts := set(filter(AVOIDED.search, strings(source))):
            found[module] = texts
    assert found == NOT_MESSAGES


def test_web_pages_say_missing_value_and_image():
    pages = [page for folder in DISTRIBUTIONS for page in (ROOT / folder / "src").rglob("*.html")]
    assert pages
    assert [page for page in pages if AVOIDED.search(STYLE.sub("", page.read_text(encoding="utf-8")))] == []
