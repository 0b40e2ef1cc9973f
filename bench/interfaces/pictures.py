"""Take the README's picture of a job's page. Needs Chromium."""

import argparse
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final

from playwright.sync_api import sync_playwright

from bench import ROOT

FEDJOB: Final = str(Path(sys.executable).with_name("fedjob"))


def main() -> None:
    """Run the first example and take a screenshot of its page."""
    argparse.ArgumentParser(description=__doc__).parse_args()
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        example = str(ROOT / "examples/01-minimal.yaml")
        subprocess.run([FEDJOB, "run", example], cwd=folder, check=True, stdout=subprocess.DEVNULL)
        photograph(["runs/minimal"], folder, ROOT / "docs/pictures/page.png", "1200,890")


def photograph(runs: list[str], folder: Path, picture: Path, size: str) -> None:
    """Save a screenshot of the page for the given runs."""
    chromium = shutil.which("chromium") or shutil.which("google-chrome")
    if chromium is None:
        sys.exit("Chromium is not on PATH")
    with subprocess.Popen(
        [FEDJOB, "open", "--no-browser", *runs], cwd=folder, stdout=subprocess.PIPE, text=True
    ) as page:
        assert page.stdout is not None
        (url,) = re.findall(r"http\S+", page.stdout.readline())
        picture.parent.mkdir(exist_ok=True)
        with sync_playwright() as driver, driver.chromium.launch(executable_path=chromium) as browser:
            width, height = map(int, size.split(","))
            tab = browser.new_page(viewport={"width": width, "height": height})
            tab.goto(url)
            tab.wait_for_selector("figure")
            tab.wait_for_timeout(2000)  # a long run arrives in parts
            tab.screenshot(path=picture)
        page.terminate()
