"""States that hold objects of modules which have moved since a release.

0.5.0 wrote ``examples.pickle`` with `dumps`: the first two examples of a folder of pictures, a JSONL and a CSV file.
"""

from PIL import Image

from fedjob_client._datasets.examples import PromptAnswer
from fedjob_client._lifecycle.pickling import loads
from fedjob_client._lifecycle.stored_names import MOVED, MOVED_PACKAGES
from tests.support.repository import PACKAGES, ROOT


def exists(module):
    """Look for the file, since importing a module of `torch` or `flower` would need that library."""
    paths = [ROOT / name / "src" / module.replace(".", "/") for name in PACKAGES]
    return any(path.with_suffix(".py").is_file() or (path / "__init__.py").is_file() for path in paths)


def test_every_translated_module_exists():
    packages = [prefix.rpartition(".")[0] for prefix in MOVED_PACKAGES.values()]
    assert [module for module in (*MOVED.values(), *packages) if not exists(module)] == []


def test_the_examples_of_a_released_state_can_be_read(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "pictures/a").mkdir(parents=True)
    Image.new("RGB", (2, 3)).save("pictures/a/1.png")

    state = loads((ROOT / "tests/data/client_states/0.5.0/examples.pickle").read_bytes())

    assert state["pictures"].x[1].size == (2, 3)
    assert list(state["texts"].x) == ["the text 0", "the text 1"]
    assert state["texts"].y.tolist() == [0, 1]
    assert state["prompts"].x[1] == PromptAnswer("question 1", "answer 1")
    assert isinstance(state["prompt"], PromptAnswer)
