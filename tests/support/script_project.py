"""A user's folder with a training script on NumPy, which needs a neighbour, a file of settings and its arguments."""

from tests.support.own_code import write_files

SCRIPT = """\
import argparse, pathlib, tomllib
import numpy as np
from fedjob_client import script

if __name__ == "__main__":
    from stepping import step

    parser = argparse.ArgumentParser()
    parser.add_argument("--config", required=True)
    parser.add_argument("--note", choices=["$(HOME) $$"], required=True)
    rate = tomllib.loads(pathlib.Path(parser.parse_args().config).read_text())["rate"]
    model, passes = {"w": np.zeros(2, np.float32)}, []

    def validate():
        return {"position": float(model["w"][0]), "num_examples": 20}

    for epoch in script.rounds(model, keep=[passes], evaluate=validate):
        passes.append(int(epoch))
        model["w"] += step(rate, len(passes), script.context().index)
        epoch.report(num_examples=20)
"""
FILES = {
    "settings/fast.toml": "rate = 2\n",
    "src/run-walk.py": SCRIPT,
    "src/stepping.py": "def step(rate, passes, index):\n    return rate * passes * (index + 1)\n",
}
ARGS = ["--config=settings/fast.toml", "--note", "$(HOME) $$"]
COMMAND = "src/run-walk.py --config=settings/fast.toml --note '$(HOME) $$'"
INIT = ("init", "--script", COMMAND, "--set", "spec.rounds=2", "--set", "spec.inputs=[settings]")
POSITION = 12
"""Each weight after two rounds at three clients."""


def a_script_project(folder):
    write_files(folder, FILES | {"src/unused.py": "import lacking\n"})
    return folder
