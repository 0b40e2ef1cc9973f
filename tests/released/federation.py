"""A hub and its sites in one folder, each with the programs of any release."""

import json
import re
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path

from filelock import FileLock

from tests.released.serving import started
from tests.support.federations import DIRECT
from tests.support.runs import fedjob
from tests.support.waiting import wait_until

NAME = "heart"


class Federation(ExitStack):
    """The processes of a federation. ``programs`` has the folder of programs for ``hub`` and for each site."""

    port = 20443
    """Part of the hub's signed identity, so it cannot change after a recording. `free_port` begins above it."""

    def __init__(self, folder, programs):
        super().__init__()
        self.folder = folder
        self.programs = programs
        self.outputs = {}
        self.approved = set()

    def serve(self, *options):
        self.enter_context(FileLock(Path(tempfile.gettempdir(), f"fedjob-test-port-{self.port}.lock")))
        self._start("hub", "federation", "serve", NAME, *options)
        self.wait_for_line("hub", f"localhost:{self.port}")
        wait_until(lambda: self.call("hub", "federation", "show", NAME).returncode == 0, self.logs)

    def join(self, site, *options):
        self._start(site, "join", *options)
        self.wait_for_line(site, "is connected")

    def call(self, party, *words):
        program, *arguments = self._command(party, words)
        return fedjob(*arguments, cwd=self.folder / party, program=str(program), timeout=600, **DIRECT)

    def output(self, party, *words):
        done = self.call(party, *words)
        assert done.returncode == 0, done.stdout + done.stderr + self.logs()
        return done.stdout

    def ask(self, party, *words):
        return json.loads(self.output(party, *words, "-o", "json"))

    def draft(self, job, formula):
        self.output("hub", "init", f"{job}.yaml", "--federation", NAME, "--data=patients", "--formula", formula)

    def report_at(self, site, job):
        """Wait until a site has all results of a job, and return its report."""
        results = self.folder / site / "state/results"
        (model,) = wait_until(lambda: [*results.glob(f"{job}-*/model.safetensors")], self.logs, 300)
        report = model.with_name("report.json")
        wait_until(report.exists, self.logs)
        return json.loads(report.read_bytes())

    def with_stewards(self, sites, call):
        """Return the result of a call, while the sites approve each job about which their agents ask them."""
        approved = self.approved
        count_before = len(approved)

        def is_over():
            for site in sites:
                for job in re.findall(r"waits for your approval; .* show (\w{8})\b", self.outputs[site]()):
                    if (site, job) not in approved:
                        approved.add((site, job))
                        self.output(site, "approve", job)
            return calling.done()

        with ThreadPoolExecutor() as pool:
            calling = pool.submit(call)
            wait_until(is_over, self.logs, 1200)
        assert len(approved) > count_before, "nobody was asked"
        return calling.result()

    def wait_for_line(self, party, text):
        wait_until(lambda: text in self.outputs[party](), self.logs)

    def logs(self):
        return "".join(f"\n--- {party}\n{output()[-1500:]}" for party, output in self.outputs.items())

    def _start(self, party, *words):
        folder = self.folder / party
        folder.mkdir(parents=True, exist_ok=True)
        _, self.outputs[party] = self.enter_context(started(*self._command(party, words), cwd=folder, **DIRECT))

    def _command(self, party, words):
        if party == "hub":
            return [self.programs[party] / "fedjob", *words]
        return [self.programs[party] / "fedjob-client", *words, "--state-dir=state"]
