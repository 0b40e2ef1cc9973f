"""`make test-all`: run the suites that have not passed for these files yet, and end with a table."""

import argparse
import hashlib
import json
import os
import subprocess
import sys
import tempfile
import time
from collections import Counter
from contextlib import suppress
from pathlib import Path

RESULTS = Path(".cache/test-all")
COUNTS_VARIABLE = "TEST_ALL_COUNTS"
"""Names the file to which each run of pytest appends its counts."""
COUNTS = ("passed", "failed", "skipped")


def revision():
    """Return the commit, followed by a digest of all changes that are not committed."""

    def git(*words):
        return subprocess.run(["git", *words], check=True, stdout=subprocess.PIPE).stdout

    changes = git("diff", "--binary", "HEAD")
    for name in git("ls-files", "--others", "--exclude-standard", "-z").split(b"\0"):
        if (file := Path(os.fsdecode(name))).is_file():
            changes += name + hashlib.sha256(file.read_bytes()).digest()
    return git("rev-parse", "HEAD").decode()[:12] + (f"+{hashlib.sha256(changes).hexdigest()[:8]}" if changes else "")


def run_suite(suite, arguments):
    """Run a target of the Makefile. One in which no test passed, as when a tool is missing, has not passed."""
    began, counts = time.monotonic(), Counter()
    with tempfile.NamedTemporaryFile() as file:
        words = ["make", "--no-print-directory", suite, "QUICK=", f"ARGS={arguments}"]
        code = subprocess.call(words, env=os.environ | {COUNTS_VARIABLE: file.name})
        for line in file:
            counts.update(json.loads(line))
    result = "FAILED" if code else "passed" if counts["passed"] else "SKIPPED"
    return {"result": result, "arguments": arguments, "counts": counts, "seconds": round(time.monotonic() - began)}


def earlier_pass(file, arguments):
    """Return the stored result of a suite, if it passed with the same arguments."""
    with suppress(FileNotFoundError, ValueError):
        row = json.loads(file.read_bytes())
        if (row["result"], row["arguments"]) == ("passed", arguments):
            return row | {"result": "passed earlier"}
    return None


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
    options, arguments = parser.parse_args(words), os.environ.get("ARGS", "")
    folder = RESULTS / revision()
    folder.mkdir(parents=True, exist_ok=True)
    rows = {suite: None if options.again else earlier_pass(folder / suite, arguments) for suite in options.suites}
    with suppress(KeyboardInterrupt):
        for suite in [suite for suite, row in rows.items() if row is None]:
            print(f"== {suite}", flush=True)
            rows[suite] = run_suite(suite, arguments)
            if revision() != folder.name:
                rows[suite]["result"] = "FILES CHANGED"
                break
            (folder / suite).write_text(json.dumps(rows[suite]))
    print(f"\n{folder.name} {arguments}\n{table(rows)}")
    return int(not all(row and row["result"].startswith("passed") for row in rows.values()))


if __name__ == "__main__":
    sys.exit(main())
