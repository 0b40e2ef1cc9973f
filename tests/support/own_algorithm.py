"""A project with an algorithm that has code for the sites, and imports a module beside it."""

from pathlib import Path
from typing import Any

from tests.support.cluster.jobs import a_job
from tests.support.own_code import write_files
from tests.support.runs import write_manifest

NAME = "tally:Tally"
TRAITS_LINE = "`traits: {needsAllSites: true}`"
SOURCE = """
from dataclasses import dataclass

import numpy as np

from fedjob_protocol.algorithms import UPDATE, Algorithm, Mean, Sum, Traits
from tally_units import UNIT


@dataclass
class Tally(Algorithm):
    per_example: float = 1.0
    fails_in: str = ""
    traits = Traits(needs_all_sites=True)

    def enter(self, method):
        if method == self.fails_in:
            open("absent.txt")

    def ask(self, state):
        self.enter("ask")
        return {UPDATE: Mean(), "seen": Sum(about="the examples that it trained on")}

    def contribute(self, state, site):
        self.enter("contribute")
        training = site.train()
        return {UPDATE: training.update, "seen": training.examples}

    def update(self, state, totals):
        self.enter("update")
        value = totals["seen"] * self.per_example * UNIT / 100  # larger weights would be a divergence
        return state.replace(model={name: np.full_like(tensor, value) for name, tensor in state.model.items()})

    def report(self, state):
        self.enter("report")
        return []
"""
FAILURE = "No such file or directory: 'absent.txt' (tally.py, line 18)"


def an_algorithm_project(folder: Path, **spec: Any) -> Path:
    """Write the project, and return its manifest. Two clients have 50 examples each, so every weight is 0.25."""
    write_files(folder, {"tally.py": SOURCE, "tally_units.py": "UNIT = 1"})
    return write_manifest(folder, a_job("tally", strategy={"name": NAME, "parameters": {"perExample": 0.25}}, **spec))
