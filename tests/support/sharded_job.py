"""The example of a sharded script as a job of one client with two nodes, which a test can stop within a round."""

from tests.support.repository import ROOT

_BACKWARD = "            loss.backward()\n"
_HOLD = """\
            while step == 2 and os.path.exists(f"{os.environ.get('HOLDS')}/hold-{epoch + 1}"):
                print(f"held in round {epoch + 1}", flush=True)
                time.sleep(0.2)
"""
SPEC = {
    "rounds": 3,
    "model": {"name": "own"},
    "strategy": {"weighting": "Uniform"},
    "evaluation": {"modes": ["Clients"]},
}
GROUP = {"trainer": "train.py", "nodes": 2, "args": ["--steps=2", "--layers=1"]}


def held_script():
    """Return the script. It waits after a step of its optimizer while the folder in HOLDS has a file hold-ROUND."""
    script = (ROOT / "examples/08-sharded/train.py").read_text(encoding="utf-8")
    assert _BACKWARD in script
    return "import os, time\n" + script.replace(_BACKWARD, _BACKWARD + _HOLD)
