"""The keys that commands print with ``-o json``."""

import json

from tests.released.serving import started
from tests.released.surface import keys
from tests.support.runs import fedjob
from tests.support.tcp_ports import free_port
from tests.support.waiting import wait_until

COMMANDS = (
    "init new.yaml",
    "validate finished.yaml",
    "validate site/site.yaml",
    "try finished.yaml",
    "partition finished.yaml",
    "run finished.yaml --dir runs/new",
    "list",
    "watch runs/new",
    "rounds runs/new",
    "verify runs/new",
    "describe runs/new",
    "logs runs/new",
    "model show runs/new",
    "model pull runs/new --file pulled",
    "predict runs/new",
    "delete runs/new --yes",
)
STUDY_COMMANDS = (
    "init drafted.yaml --label ill --table north.csv --table south.csv",
    "survey drafted.yaml",
    "rounds logistic",
    "report logistic",
    "predict logistic --inputs new.csv",
    "describe masked",
    "report masked",
)


def command_keys(programs, folder, lines):
    """Run commands, and return their exit codes and keys."""
    found = set()
    for line in lines:
        done = fedjob(*line.split(), "-o", "json", cwd=folder, program=str(programs / "fedjob"))
        assert done.stdout, f"{line}: {done.stderr}"
        last = done.stdout if line.startswith("report") else done.stdout.splitlines()[-1]
        found |= {f"{line}: exit code {done.returncode}", *keys(json.loads(last), f"{line}: ")}
    return found


def output_keys(programs, folder):
    """Run the commands of one machine in a copy of the stored data, and return their keys."""
    found = command_keys(programs, folder, COMMANDS)
    for name, *arguments in (("open", "finished", "--no-browser"), ("server", "--port", free_port())):
        with started(programs / "fedjob", name, *arguments, "-o", "json", cwd=folder) as (_, output):
            printed = wait_until(lambda: [line for line in output().splitlines() if line.endswith("}")], output)
        found |= {*keys(json.loads(printed[0]), f"{name}: ")}
    return found | {*keys(json.loads((folder / "pulled.json").read_bytes()), "card: ")}
