"""Take the README's picture of a job's page. Needs Chromium."""

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final

from bench import ROOT

FEDJOB: Final = str(Path(sys.executable).with_name("fedjob"))


def main() -> None:
    """Run the first example and take a screenshot of its page."""
    argparse.ArgumentParser(description=__doc__).parse_args()
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        example = str(ROOT / "examples/01-minimal.yaml")
        subprocess.run([FEDJOB, "run", example], cwd=folder, check=True, stdout=subprocess.DEVNULL)
        photograph(["runs/minimal"], folder, ROOT / "docs/pictures/page.png", "1200,860")


def photograph(runs: list[str], folder: Path, picture: Path, size: str) -> None:
    """Save a screenshot of the page for the given runs."""
    chromium = shutil.which("chromium") or shutil.which("google-chrome")
    if chromium is None:
        sys.exit("Chromium is not on PATH")
    options = ["--headless", "--no-first-run", "--disable-background-networking", "--hide-scrollbars"]
    options += ["--no-sandbox"] if os.geteuid() == 0 else []
    with subprocess.Popen(
        [FEDJOB, "open", "--no-browser", *runs], cwd=folder, stdout=subprocess.PIPE, text=True
    ) as page:
        assert page.stdout is not None
        (url,) = re.findall(r"http\S+", page.stdout.readline())
        picture.parent.mkdir(exist_ok=True)
        taken = [f"--screenshot={picture}", f"--window-size={size}", "--virtual-time-budget=3000", url]
        subprocess.run([chromium, *options, *taken], check=True, stderr=subprocess.DEVNULL)
        page.terminate()
