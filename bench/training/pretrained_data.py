"""Three skewed sites and a common test set, from Fashion-MNIST or from Debian's fortunes."""

import gzip
import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Final, TypeAlias

import numpy as np

Example: TypeAlias = tuple[Any, int]
"""The file of a picture or a text, and its class."""
SITES: Final = ("north", "south", "west")
CLOTHES: Final = ("top", "trouser", "pullover", "dress", "coat", "sandal", "shirt", "sneaker", "bag", "boot")
TOPICS: Final = ("art", "computers", "men-women", "politics", "science", "work")
MAX_CHARACTERS: Final = 110
"""Of a fortune. Short ones keep the benchmark short."""
HELD_OUT: Final = 6
"""A site holds out every so-many-th example."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Problem:
    """Examples, which are also in a folder."""

    title: str
    classes: Sequence[str]
    train: Mapping[str, list[Example]]
    held_out: Mapping[str, list[Example]]
    test: list[Example]
    options: Sequence[str]
    """Of ``fedjob init``, in that folder."""


def divided(examples: Sequence[Example]) -> tuple[dict[str, list[Example]], dict[str, list[Example]]]:
    """Give each site 60% of every third class and 20% of the others. The last site has none of the first class."""
    sites: dict[str, list[Example]] = {name: [] for name in SITES}
    draw = np.random.default_rng(0)
    for example in examples:
        shares = np.roll([0.6, 0.2, 0.2], example[1]) if example[1] else [0.6, 0.4, 0]
        sites[SITES[draw.choice(3, p=shares)]].append(example)
    train = {name: [each for at, each in enumerate(own) if at % HELD_OUT] for name, own in sites.items()}
    return train, {name: own[::HELD_OUT] for name, own in sites.items()}


def read_idx(source: Path, part: str) -> tuple[Any, Any]:
    """Return the pictures and labels of the part ``train`` or ``t10k`` of MNIST, or of Fashion-MNIST."""
    pixels, labels = (
        np.frombuffer(gzip.decompress((source / f"{part}-{name}-ubyte.gz").read_bytes()), np.uint8, offset=header)
        for name, header in (("images-idx3", 16), ("labels-idx1", 8))
    )
    return pixels.reshape(-1, 28, 28), labels


def pictures(source: Path, folder: Path, count: int, size: int) -> Problem:
    """Write some pictures of Fashion-MNIST as folders of PNG files."""
    from PIL import Image  # noqa: PLC0415 - optional

    def read(part: str, number: int) -> list[Example]:
        pixels, labels = read_idx(source, part)
        return list(zip(pixels[:number], labels[:number].tolist(), strict=True))

    def written(examples: list[Example], place: str) -> list[Example]:
        files = [(folder / place / CLOTHES[label] / f"{at}.png", label) for at, (_, label) in enumerate(examples)]
        for (file, _), (pixels, _) in zip(files, examples, strict=True):
            file.parent.mkdir(parents=True, exist_ok=True)
            Image.fromarray(pixels).save(file)
        return files

    train, held_out = divided(read("train", count))
    return Problem(
        title=f"pictures at {size} pixels",
        classes=CLOTHES,
        train={name: written(own, f"{name}/train") for name, own in train.items()},
        held_out={name: written(own, f"{name}/val") for name, own in held_out.items()},
        test=written(read("t10k", 2000), "test"),
        options=[*(f"--images={name}" for name in SITES), f"--set=spec.model.parameters.imageSize={size}"],
    )


def texts(source: Path, folder: Path, count: int) -> Problem:
    """Write some short fortunes, equally many of each topic, as JSONL. The other short ones are the test set."""
    draw, seen = np.random.default_rng(0), set[str]()
    chosen: list[Example] = []
    test: list[Example] = []
    for label, topic in enumerate(TOPICS):
        found = {" ".join(text.split()) for text in (source / topic).read_text("utf-8", "replace").split("\n%\n")}
        short = [(text, label) for text in sorted(found - seen) if 0 < len(text) <= MAX_CHARACTERS]
        seen |= found
        shuffled, each = [short[at] for at in draw.permutation(len(short))], count // len(TOPICS)
        chosen += shuffled[:each]
        test += shuffled[each : each + 150]
    train, held_out = divided(chosen)
    options = ["--text=text", "--label=topic"]
    for index, name in enumerate(SITES):
        for file, own in ((f"{name}.jsonl", train[name]), (f"{name}-val.jsonl", held_out[name])):
            lines = (json.dumps({"text": text, "topic": TOPICS[label]}) + "\n" for text, label in own)
            (folder / file).write_text("".join(lines), encoding="utf-8")
        options += [f"--texts={name}.jsonl", f"--set=spec.clientGroups[{index}].data.parameters.testPath={file}"]
    title = "fortunes of six topics"
    return Problem(title=title, classes=TOPICS, train=train, held_out=held_out, test=test, options=options)
