"""`make test-all`: run the suites that have not passed for these files yet, and end with a table.

A pass holds until a file that the suite depends on changes. It depends on a test module, or on a page, a PNG or the
fault counts of the manual, if its run has read that. It always depends on every other file, since the programs that it
starts may read any. A new file ends all passes.
"""

import argparse
import hashlib
import json
import os
import re
import subprocess
import sys
import tempfile
import time
from collections import Counter
from contextlib import suppress
from pathlib import Path

RESULTS = Path(".cache/test-all")
COUNTS_VARIABLE = "TEST_ALL_COUNTS"
"""Names the file to which each process of pytest appends a line of JSON: its counts, or the files it has ``read``."""
COUNTS = ("passed", "failed", "skipped")
COUNTS_ONLY_IF_READ = re.compile(r"(docs/.*|[A-Z]+)\.md|docs/.*\.png|tests/.*/test_\w+\.py")


def git(*words):
    return subprocess.run(["git", *words], check=True, stdout=subprocess.PIPE, text=True).stdout


def file_digests():
    """Return the digest of each file that is tracked or about to be."""
    names = git("ls-files", "--cached", "--others", "--exclude-standard", "-z").split("\0")
    return {name: hashlib.sha256(Path(name).read_bytes()).hexdigest() for name in names if Path(name).is_file()}


def fingerprint(digests, read):
    """Return one digest of the names of all files, and of the content of those that a suite depends on."""
    unread = {name for name in digests if COUNTS_ONLY_IF_READ.fullmatch(name)}.difference(read)
    relevant = digests | dict.fromkeys(unread)
    return hashlib.sha256(json.dumps(relevant, sort_keys=True).encode()).hexdigest()


class Recorder:
    """The plugin by which pytest tells `run_suite` its counts, the pages that it opens, and its test modules."""

    def __init__(self, file):
        self._file = Path(file)
        self._pages = set()
        sys.addaudithook(self._note_page)

    def _note_page(self, event, arguments):
        if event == "open" and str(arguments[0]).endswith((".md", ".png")):
            self._pages.add(Path(arguments[0]).resolve())

    def _append(self, entry):
        with self._file.open("ab", buffering=0) as file:  # one write, since workers share the file
            file.write(json.dumps(entry).encode() + b"\n")

    def pytest_sessionfinish(self, session):
        root = session.config.rootpath
        modules = [module for name, module in list(sys.modules.items()) if name.startswith("tests.")]
        paths = self._pages | {Path(module.__file__) for module in modules if module.__file__}
        self._append({"read": [path.relative_to(root).as_posix() for path in paths if path.is_relative_to(root)]})

    def pytest_terminal_summary(self, terminalreporter, config):
        if not hasattr(config, "workerinput"):
            counts = {name: len(terminalreporter.getreports(name)) for name in COUNTS}
            counts["failed"] += len(terminalreporter.getreports("error"))
            self._append(counts)


def run_suite(suite, arguments):
    """Run a target of the Makefile. One in which no test passed, as when a tool is missing, has not passed."""
    began = time.monotonic()
    digests_before = file_digests()
    counts = Counter()
    read = set()
    with tempfile.NamedTemporaryFile() as file:
        words = ["make", "--no-print-directory", "--keep-going", suite, "QUICK=", f"ARGS={arguments}"]
        code = subprocess.call(words, env=os.environ | {COUNTS_VARIABLE: file.name})
        for entry in map(json.loads, file):
            read.update(entry.pop("read", ()))
            counts.update(entry)
    tested = fingerprint(digests_before, read)
    if code:
        result = "FAILED"
    elif tested != fingerprint(file_digests(), read):
        result = "FILES CHANGED"
    elif counts["passed"]:
        result = "passed"
    else:
        result = "SKIPPED"
    return {
        "result": result,
        "arguments": arguments,
        "counts": counts,
        "seconds": round(time.monotonic() - began),
        "read": sorted(read),
        "fingerprint": tested,
    }


def earlier_pass(suite, arguments):
    """Return the stored result of a suite, if it passed with the same arguments and files."""
    with suppress(FileNotFoundError, ValueError):
        row = json.loads((RESULTS / suite).read_bytes())
        if row["result"] == "passed" and row["arguments"] == arguments and is_current(row):
            return row | {"result": "passed earlier"}
    return None


def is_current(row):
    return row["fingerprint"] == fingerprint(file_digests(), row["read"])


def table(rows):
    lines = [("suite", "result", *COUNTS, "seconds")]
    for suite, row in rows.items():
        figures = [*(row["counts"].get(name, 0) for name in COUNTS), row["seconds"]] if row else []
        lines.append((suite, row["result"] if row else "not run", *figures))
    return "\n".join(f"{line[0]:<18}{line[1]:<15}" + "".join(f"{cell:>9}" for cell in line[2:]) for line in lines)


def main(words=None):
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("suites", nargs="+")
    parser.add_argument("--again", action="store_true", help="also run the suites that have passed")
    options = parser.parse_args(words)
    arguments = os.environ.get("ARGS", "")
    RESULTS.mkdir(parents=True, exist_ok=True)
    rows = {suite: None if options.again else earlier_pass(suite, arguments) for suite in options.suites}
    with suppress(KeyboardInterrupt):
        for suite in [suite for suite, row in rows.items() if row is None]:
            print(f"== {suite}", flush=True)
            rows[suite] = run_suite(suite, arguments)
            (RESULTS / suite).write_text(json.dumps(rows[suite]))
    for row in filter(None, rows.values()):
        if row["result"].startswith("passed") and not is_current(row):
            row["result"] = "FILES CHANGED"
    commit = git("describe", "--always", "--dirty").strip()
    print(f"\n{commit} {arguments}\n{table(rows)}")
    return int(not all(row and row["result"].startswith("passed") for row in rows.values()))


if __name__ == "__main__":
    sys.exit(main())
