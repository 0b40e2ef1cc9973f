"""Processes: logs, listening, announcing, the lifeline, the termination log, signals."""

import json
import logging
import subprocess
import sys
import threading

import pytest

from fedjob_protocol._codes.reasons import Reason
from fedjob_protocol._runtime.lifeline import hold_lifeline
from fedjob_protocol._runtime.process import (
    CannotListenError,
    JsonFormatter,
    base_url,
    check_reach,
    leave_termination,
    listen,
    program_fields,
    task_fields,
)
from fedjob_protocol.config import Termination


def test_the_url_for_a_wildcard_address_is_connectable():
    with listen("0.0.0.0", 0) as listening:
        assert base_url(listening).startswith("http://127.0.0.1:")


@pytest.mark.parametrize("host", ["0.0.0.0", "::", "192.0.2.7", "::ffff:192.0.2.7"])
def test_an_unauthenticated_server_listens_on_loopback_by_default(host):
    with pytest.raises(CannotListenError, match=r"anyone may register without X; --insecure \(FEDJOB_INSECURE=1\)"):
        check_reach(host, "anyone may register without X", is_insecure=False)
    check_reach(host, "", is_insecure=True)
    for local in ("127.0.0.1", "::1", "localhost"):
        check_reach(local, "", is_insecure=False)


def test_an_unknown_host_gives_a_one_line_error():
    with pytest.raises(CannotListenError, match="cannot listen on no such host:80"):
        listen("no such host", 80)


def test_no_lifeline_is_held_unless_asked_for():
    hold_lifeline({})
    hold_lifeline({"FEDJOB_LIFELINE": "no"})
    assert "lifeline" not in [thread.name for thread in threading.enumerate()]


@pytest.mark.parametrize("program", ["fedjob_client", "fedjob_aggregator"])
def test_the_lifeline_is_held_before_slow_imports(program):
    code = f"import sys, {program}.__main__; print(*sys.modules)"
    child = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert not {"pydantic", "click", "asyncio", "numpy", "importlib.metadata"} & set(child.stdout.split())


def test_the_termination_reason_is_written_to_the_configured_path(tmp_path):
    path = tmp_path / "termination"
    leave_termination({"FEDJOB_TERMINATION_LOG": str(path)}, Reason.FOREIGN_VOLUME, "of job x" * 1000)
    termination = Termination.model_validate_json(path.read_text())
    assert (termination.reason, len(termination.message)) == (Reason.FOREIGN_VOLUME, 2048)


def test_a_termination_log_that_cannot_be_written_does_no_harm(tmp_path):
    leave_termination({"FEDJOB_TERMINATION_LOG": str(tmp_path / "no" / "folder")}, Reason.CRASHED, "why")
    leave_termination({}, Reason.CRASHED, "why")


def test_log_lines_can_be_json(monkeypatch):
    try:
        raise ValueError("boom")  # noqa: TRY301 - it is only to be caught
    except ValueError:
        caught = sys.exc_info()
    record = logging.LogRecord("fedjob", logging.ERROR, "x.py", 1, 'job "%s"\nfailed', ("mnist",), caught)
    monkeypatch.setitem(program_fields, "index", 3)
    task_fields.set({"job": "lab/mnist", "round": 2})
    record.settings = "as kopf adds them"
    line = JsonFormatter().format(record)
    assert "\n" not in line
    document = json.loads(line)
    assert set(document) == {"time", "level", "logger", "message", "traceback", "index", "job", "round"}
    assert (document["level"], document["logger"]) == ("ERROR", "fedjob")
    assert document["message"] == 'job "mnist"\nfailed'
    assert "ValueError: boom" in document["traceback"]
    assert (document["index"], document["job"], document["round"]) == (3, "lab/mnist", 2)
