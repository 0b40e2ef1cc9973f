"""Take from a Python process on Linux the facilities that Windows lacks. Its text becomes a `sitecustomize`."""

import asyncio
import builtins
import errno
import fcntl
import io
import os
import signal
import socket
import subprocess
import sys
from contextlib import suppress

MISSING = {
    os: "fork register_at_fork killpg setsid getpgid getuid memfd_create pread pwrite fdatasync sendfile execve",
    signal: "SIGKILL SIGALRM SIGHUP SIGUSR1 alarm setitimer pthread_kill",
    socket: "send_fds recv_fds",
}
real_open, real_os_open, real_popen = io.open, os.open, subprocess.Popen.__init__


def not_implemented(*_):
    raise NotImplementedError


def popen(self, *arguments, **options):
    assert not options.get("pass_fds"), "descriptors cannot be passed"
    real_popen(self, *arguments, **{**options, "start_new_session": False})


def kill(self, _number=None):
    if self.poll() is None:
        os.kill(self.pid, 9)


def open_and_mark(*arguments, **options):
    file = real_open(*arguments, **options)
    with suppress(OSError):
        fcntl.flock(file, fcntl.LOCK_SH | fcntl.LOCK_NB)
    return file


def open_no_folder(path, *arguments, **options):
    if os.path.isdir(path):  # noqa: PTH112 - it may be bytes
        raise PermissionError(errno.EACCES, "a folder cannot be opened", path)
    return real_os_open(path, *arguments, **options)


def protect_open_files(event, arguments):
    for path in arguments[: {"os.rename": 2, "os.remove": 1}.get(event, 0)]:
        with suppress(FileNotFoundError, IsADirectoryError), real_open(path, "rb") as file:
            try:
                fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
            except BlockingIOError:
                raise PermissionError(errno.EACCES, "the file is open", path) from None


if __name__ == "sitecustomize":
    for module, names in MISSING.items():
        for name in names.split():
            vars(module).pop(name, None)
    sys.modules.update(uvloop=None, resource=None)
    for name in ("add_signal_handler", "add_reader", "add_writer"):
        setattr(asyncio.SelectorEventLoop, name, not_implemented)
    subprocess.Popen.__init__ = popen
    subprocess.Popen.send_signal = subprocess.Popen.kill = kill
    builtins.open = io.open = open_and_mark
    os.open = open_no_folder
    sys.addaudithook(protect_open_files)
    if "PYTHONIOENCODING" not in os.environ:
        sys.stdout.reconfigure(encoding="cp1252")
        sys.stderr.reconfigure(encoding="cp1252", errors="backslashreplace")
