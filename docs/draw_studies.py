#!/usr/bin/env python3
"""Redraw the figures of docs/studies by running the code of its guides: ``python docs/draw_studies.py``.

``fedjob`` and ``chromium`` must be on the PATH. The guides' output is printed, to compare with what they quote.
"""

import io
import re
import runpy
import shutil
import subprocess
import tempfile
from contextlib import chdir
from pathlib import Path
from typing import Any, Final

from PIL import Image
from playwright.sync_api import sync_playwright

import fedjob

DOCS: Final = Path(__file__).resolve().parent
PICTURES: Final = DOCS / "pictures"
RUNS: Final = {"regression": "older", "survival": "cox", "prediction": "prediction"}
"""The run that each guide's first commands make."""
PYTHON_GUIDES: Final = ("survival", "effects", "risk-models", "plans", "report")
FIGURES: Final = {
    "forest": ("older", "forest"),
    "site-estimates": ("older", "sites-1"),
    "survival": ("cox", "survival"),
    "incidence": ("competing", "incidence"),
    "subgroups": ("standardised", "subgroups"),
    "spline": ("spline", "spline-1"),
    "balance": ("weighted", "balance"),
    "calibration": ("external", "calibration"),
    "plan": ("plan", "overview"),
    "roc": ("prediction", "roc"),
}
"""For each file: the run or the Python variable that has the report, and the figure's name in it."""
TWO_COLUMNS: Final = """
    body { width: 1760px; max-width: none; height: 1000px; margin: 20px 40px; padding: 0 }
    body { columns: 2; column-gap: 80px; column-fill: auto }
    figure, section { break-inside: avoid }
"""


def blocks(page: str, language: str) -> list[str]:
    """Return a page's code blocks in one language."""
    text = (DOCS / f"{page}.md").read_text(encoding="utf-8")
    return re.findall(rf"```{language}\n(.*?)```", text, re.DOTALL)


def run_first_commands(page: str) -> None:
    """Run a page's first block of shell commands."""
    subprocess.run(["bash", "-euc", blocks(page, "sh")[0]], check=True)  # noqa: S603, S607 - the manual's own commands


def follow_guides() -> dict[str, Any]:
    """Run the guides in the folder of the tutorial's tables, and return their reports and other variables."""
    runpy.run_path(str(DOCS.parent / "examples/60-study/add_columns.py"), run_name="__main__")
    names: dict[str, Any] = {}
    for guide, run in RUNS.items():
        run_first_commands(f"studies/{guide}")
        names[run] = fedjob.open(f"runs/{run}").report()
    for guide in PYTHON_GUIDES:
        exec("".join(blocks(f"studies/{guide}", "python")), names)  # noqa: S102 - the manual's own code
    return names


def save_screenshot(report: Path) -> None:
    """Save the beginning of an HTML report in two columns."""
    with sync_playwright() as driver, driver.chromium.launch(executable_path=shutil.which("chromium")) as browser:
        page = browser.new_page(viewport={"width": 1840, "height": 950})
        page.set_content(report.read_text(encoding="utf-8"))
        page.add_style_tag(content=TWO_COLUMNS)
        screenshot = Image.open(io.BytesIO(page.screenshot()))
    screenshot.quantize(64, Image.Quantize.MAXCOVERAGE).save(PICTURES / "report.png", optimize=True)


def main() -> None:
    """Write the figures and the screenshot to docs/pictures."""
    with tempfile.TemporaryDirectory() as folder, chdir(folder):
        run_first_commands("start/first-study")
        with chdir("study"):
            reports = follow_guides()
            for file, (report, figure) in FIGURES.items():
                (PICTURES / f"{file}.svg").write_text(reports[report].figures[figure], encoding="utf-8")
            save_screenshot(Path("paper.html"))


if __name__ == "__main__":
    main()
