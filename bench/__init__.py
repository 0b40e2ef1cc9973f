"""The benchmarks behind the figures of the documentation: ``python -m bench --list``."""

from pathlib import Path
from typing import Final

ROOT: Final = Path(__file__).resolve().parents[1]
