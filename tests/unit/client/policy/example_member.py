"""A member with made-up pictures and texts, which takes jobs as the client does."""

import json

import numpy as np
from PIL import Image

from fedjob_agent._policy.policy_file import read_site
from tests.unit.client.policy.strict_member import Member
from tests.unit.client.policy.test_site import wanted

BASE, COMMIT, DIGEST = "lab/tiny", "c" * 40, f"sha256:{'1' * 64}"
MARKER = "zebrafinch"
"""Only in the names of files, and in columns that no policy names."""
MODELS = [f"builtin:{name}" for name in ("image-classifier", "text-classifier", "language-model")]
SCANS = {"name": "images", "path": "scans"}
NOTES = {"name": "texts", "path": "notes.jsonl", "text": "note", "label": "urgent"}
LOADS, OPENS = f"{__name__}:Loads", f"{__name__}:Opens"


class Opens:
    def __init__(self, context):
        self.data = context.data

    init = train = lambda *_: None


class Loads(Opens):
    def __init__(self, context):
        self.data = context.load_data()


def write_pictures(folder, counts, seed=0):
    """Write a folder for each class. Its pictures are noisy, and bright in the channel of its first letter."""
    random = np.random.default_rng(seed)
    for name, count in counts.items():
        (folder / name).mkdir(parents=True, exist_ok=True)
        for at in range(count):
            pixels = random.integers(0, 100, (16, 16, 3), dtype=np.uint8)
            pixels[..., "rgb".find(name[0])] += 150
            Image.fromarray(pixels).save(folder / name / f"{MARKER}-{name}{at}.png")
    return folder


def write_notes(file, rows=60):
    lines = (
        {"note": f"seen on day {at}", "urgent": "high" if at % 3 else "low", "diary": f"{MARKER} {at}", "hiv": at % 2}
        for at in range(rows)
    )
    file.write_text("".join(f"{json.dumps(line)}\n" for line in lines), encoding="utf-8")
    return file


def tuning(data="scans", parameters=None, *, model=None, settings=None, **changes):
    name = model or ("image-classifier" if data == "scans" else "text-classifier")
    given = {"name": name, "parameters": {"base": BASE} | (settings or {})}
    return wanted(model=given, data={"name": data, "parameters": parameters or {}}, device="CPU", **changes)


class ExampleMember(Member):
    def __init__(self, folder, *, remembers=False, **policy):
        self.folder, self.state = folder, folder / "state" if remembers else None
        if not (folder / "scans").exists():
            write_pictures(folder / "scans", {"red": 15, "green": 15})
            write_notes(folder / "notes.jsonl")
        usual = {"statistics": {}, "trainers": MODELS, "bases": [BASE]}
        given = usual | {"data": {"scans": SCANS, "notes": NOTES}} | policy
        text = json.dumps({key: value for key, value in given.items() if value is not None})
        (folder / "site.yaml").write_text(text, encoding="utf-8")
        self.site = read_site(folder / "site.yaml")
