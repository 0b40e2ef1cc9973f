"""Windows' Python under Wine, which `make test-wine` installs."""

import os
import subprocess
from pathlib import PureWindowsPath

from tests.support.federations import Daemon
from tests.support.repository import PACKAGES, ROOT

INTERNET_SETTINGS = r"HKCU\Software\Microsoft\Windows\CurrentVersion\Internet Settings"


def windows_path(path):
    return str(PureWindowsPath("Z:", path))


class Windows:
    """A machine with this repository's code, and without proxy variables."""

    def __init__(self, folder):
        home = folder / "python"
        self.prefix = folder / "prefix"
        self.python = windows_path(home / "python.exe")
        variables = {
            "PATH": os.environ["PATH"],
            "HOME": folder,
            "LANG": "C.UTF-8",
            "WINEPREFIX": self.prefix,
            "WINEDEBUG": "-all",
            "WINEDLLOVERRIDES": "mscoree,mshtml,winemenubuilder.exe=;ucrtbase=n,b",
            "WINEPATH": f"{windows_path(home)};{windows_path(home / 'Library/bin')}",
            "PYTHONIOENCODING": "utf-8",
        }
        self._env = ["env", "-i", *(f"{name}={value}" for name, value in variables.items())]
        sources = [windows_path(ROOT / name / "src") for name in PACKAGES]
        (home / "Lib/site-packages/fedjob.pth").write_text("\n".join(sources))

    def __enter__(self):
        self.prefix.mkdir(exist_ok=True)
        # Wine's own daemons would keep the pipes of the first program open.
        for command in (["wineserver", "--persistent=600"], ["wine", "winecfg", "-v", "win10"]):
            subprocess.run([*self._env, *command], check=True, timeout=300)
        self._add_random_numbers()
        return self

    def __exit__(self, *_):
        for option in ("--kill", "--wait"):  # only the programs of this prefix
            subprocess.run([*self._env, "wineserver", option], check=False, timeout=60)

    def _add_random_numbers(self):
        """Wine 8 lacks the library from which Rust's programs take random numbers."""
        library = self.prefix / "drive_c/windows/system32/bcryptprimitives.dll"
        if not library.exists():
            exports = self.prefix / "bcryptprimitives.def"
            exports.write_text("LIBRARY bcryptprimitives.dll\nEXPORTS\nProcessPrng = advapi32.SystemFunction036\n")
            empty = self.prefix / "empty.o"
            subprocess.run(["x86_64-w64-mingw32-as", "-o", empty], input=b"", check=True)
            subprocess.run(["x86_64-w64-mingw32-ld", "--shared", "-e", "0", "-o", library, empty, exports], check=True)

    def run(self, *words, **variables):
        command = [*self._env, *(f"{name}={value}" for name, value in variables.items()), "wine", *words]
        done = subprocess.run(command, input="", capture_output=True, errors="replace", timeout=300, check=False)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def start(self, folder, *words):
        """Start a program. Under Wine, Python needs pipes as its standard streams."""
        return Daemon(folder, *self._env, "bash", "-c", 'exec wine "$@" < <(:) > >(cat) 2>&1', "wine", *words)

    def set_proxy(self, address, exceptions="<local>"):
        for name, kind, value in (
            ("ProxyEnable", "REG_DWORD", "1"),
            ("ProxyServer", "REG_SZ", address),
            ("ProxyOverride", "REG_SZ", exceptions),
        ):
            self.run("reg", "add", INTERNET_SETTINGS, "/f", "/v", name, "/t", kind, "/d", value)
