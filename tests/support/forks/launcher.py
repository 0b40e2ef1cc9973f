"""The process that imports our programs once, and forks them on request. Its standard input is the caller's socket."""

import atexit
import ctypes
import gc
import importlib
import json
import os
import pkgutil
import runpy
import signal
import socket
import sys
import threading
import warnings
from contextlib import suppress
from pathlib import Path

from fedjob_client.settings import prepare_environment
from fedjob_protocol._lazy_model import build_models
from fedjob_protocol._registry.builtin import WORKLOAD_PARTS
from fedjob_protocol._runtime.forkserver import PR_SET_PDEATHSIG, PROGRAM_MODULES
from tests.support.forks.starts import LAUNCHER_NAME, PRELOAD_VARIABLE, Launcher, forking

PRELOADED = (
    *PROGRAM_MODULES,
    "fedjob._cli.commands.root",
    "fedjob._api.job",
    "fedjob._cli.predict",
    "fedjob._cli.run",
    "fedjob_workloads._tables.cli.init_tables",
    "fedjob._cli.report",
    "fedjob_workloads._tables.reading.delimited",
    "fedjob_workloads._tables.reading.parquet",
    "fedjob_workloads._tables.reading.workbook",
    "pandas",  # pyarrow imports it if it is installed
    "pyarrow.pandas_compat",
    "fedjob._cli.server",
    "fedjob._cli.serve",
    "fedjob._cli.federation",
    "fedjob._cli.handover",
    "fedjob_workloads._tables.site.trainer",
    "fedjob_operator._service",
    "fedjob_workloads._tables.checks.rehearsal",
    "fedjob_agent._commands.program",
    "fedjob_agent._member.app",
    "fedjob_agent._running.loop",
    "fedjob_agent._joining.join",
    "fedjob_workloads._tables.offering.profiling",
    "fedjob_agent._approval.review",
    "fedjob_workloads._tables.cohort.program",
    "fedjob_client._pods.program",
    "fedjob_client._program.hosted",
    "fedjob_aggregator._federation.server",
    "httptools",
    "rich.console",
    "jinja2",
    "urllib3",
    "fedjob._cli.validate",
    "fedjob._engine.federation",
    "tests.support.faults.armed",
)
READ_ON_IMPORT = ("PYTHON", "NUMBA_", "OMP_", "OPENBLAS_", "MKL_", "NPY_", "LD_", "LC_", "LANG", "TZ", "SSL_", "HF_")
"""Prefixes of the variables that a forked program would get too late."""
APPLIED_LATER = ("PYTHONPATH", "PYTHONIOENCODING", "PYTHONUNBUFFERED", "NUMBA_CACHE_DIR")


def main():
    gc.disable()
    prepare_environment(os.environ)
    for module in (*PRELOADED, *os.environ.get(PRELOAD_VARIABLE, "").split()):
        importlib.import_module(module)
    for parts in WORKLOAD_PARTS.values():
        for reference in parts.values():
            pkgutil.resolve_name(reference)
    build_models()
    gc.freeze()
    del sys.path[0]  # the repository, which programs do not see
    serve(socket.socket(fileno=os.dup(0)), for_test=True)


def serve(control, *, for_test):
    """Answer each request with the id of its program, until the caller is gone."""
    while descriptors := socket.recv_fds(control, 32, 4)[1]:
        *streams, file = descriptors
        with os.fdopen(file) as text:
            request = json.load(text)
        pid = 0
        if _fits(request["environment"]) and (pid := _fork_orphan(new_session=request["new_session"])) == 0:
            control.close()
            _become(request, streams, for_test=for_test)
        for stream in streams:
            os.close(stream)
        control.send(b"%d" % pid)


def _fits(environment):
    """Return whether the modules here are those that a new interpreter would have in an environment."""
    early = [name for name in environment if name.startswith(READ_ON_IMPORT) and name not in APPLIED_LATER]
    shadowed = {module.name for module in pkgutil.iter_modules(_import_path(environment))} & {*sys.modules}
    return all(environment[name] == os.environ.get(name) for name in early) and shadowed <= {"tests", "sitecustomize"}


def _import_path(environment):
    return [folder for folder in environment.get("PYTHONPATH", "").split(os.pathsep) if folder]


def _fork_orphan(*, new_session):
    """Fork like `os.fork`, through a process that ends at once, so that the caller adopts the child."""
    ours, theirs = socket.socketpair()
    with ours, theirs:
        if middle := os.fork():
            theirs.close()
            os.waitpid(middle, 0)
            return int(ours.recv(32))
        if os.fork():
            os._exit(0)
        ours.close()
        if new_session:
            os.setsid()
        theirs.send(b"%d" % os.getpid())
        theirs.recv(1)  # returns when the adoption is over
        return 0


def _own_launcher(streams):
    """Fork a launcher for the programs that a command starts, while this process is still unchanged."""
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    if os.fork() == 0:
        try:
            os.setsid()
            _rename(LAUNCHER_NAME)
            for descriptor in (ours.detach(), *streams):
                os.close(descriptor)
            serve(theirs, for_test=False)
        finally:
            os._exit(0)
    theirs.close()
    return Launcher(ours)


def _rename(name):
    Path("/proc/self/comm").write_text(name)


def _become(request, streams, *, for_test):
    """Run a program, and end as the interpreter would."""
    code = 1
    try:
        if for_test:  # the programs of a command have to end by their own lifeline
            ctypes.CDLL(None).prctl(PR_SET_PDEATHSIG, signal.SIGKILL)
        starts_programs = request["module"] == "fedjob" or not {"join", "approve"}.isdisjoint(request["arguments"])
        with forking(_own_launcher(streams) if starts_programs else None):
            _take_over(request, streams)
            runpy.run_module(request["module"], run_name="__main__", alter_sys=True)
        code = 0
    except SystemExit as end:
        if isinstance(end.code, int | None):
            code = end.code or 0
        else:
            print(end.code, file=sys.stderr)
    except BaseException:  # noqa: BLE001 - as the interpreter does
        sys.excepthook(*sys.exc_info())
    finally:
        with suppress(BaseException):
            threading._shutdown()
            atexit._run_exitfuncs()
            sys.stdout.flush()
            sys.stderr.flush()
        os._exit(code)


def _take_over(request, streams):
    """Take the streams, environment, folder and start-up hook of a program."""
    for number, stream in enumerate(streams):
        os.dup2(stream, number)
        os.close(stream)
    _rename("python")
    os.environ.clear()
    os.environ.update(request["environment"])
    os.chdir(request["folder"])
    encoding, _, errors = os.environ.get("PYTHONIOENCODING", sys.stdout.encoding).partition(":")
    for number, name in enumerate(("stdin", "stdout", "stderr")):
        by_line = name == "stderr" or "PYTHONUNBUFFERED" in os.environ
        handler = "backslashreplace" if name == "stderr" else errors or None
        stream = os.fdopen(number, "w" if number else "r", 1 if by_line else -1, encoding, handler, closefd=False)
        vars(sys).update({name: stream, f"__{name}__": stream})
    sys.argv = [request["module"], *request["arguments"]]
    sys.path[:0] = folders = _import_path(os.environ)
    importlib.invalidate_caches()
    sys.modules["tempfile"].tempdir = None
    sys.modules["numpy"].random.seed()
    warnings.filterwarnings("ignore", ".* found in sys.modules after import", RuntimeWarning)
    gc.enable()
    if any(Path(folder, "sitecustomize.py").exists() for folder in folders):
        sys.modules.pop("sitecustomize", None)
        importlib.import_module("sitecustomize")


if __name__ == "__main__":
    main()
