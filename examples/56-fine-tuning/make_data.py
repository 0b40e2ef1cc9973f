#!/usr/bin/env python3
"""Write the images and texts of two imaginary sites into the current folder. See docs/training/fine-tuning.md."""

import csv
import json
import random
from pathlib import Path

from PIL import Image, ImageDraw

SHAPES = {"north": {"Circle": 60, "Square": 60, "Triangle": 30}, "south": {"Square": 40, "Triangle": 80}}
"""Images by site and class. The south has no circles."""
COMPLAINTS = {
    "yes": ["chest pain", "trouble breathing", "heavy bleeding", "a seizure", "sudden confusion"],
    "no": ["a mild rash", "a runny nose", "dry skin", "a question about a bill", "an old bruise"],
}
"""By urgency."""
PEOPLE = ["The patient", "A child", "An elderly man", "A young woman", "The caller"]
TIMES = ["since this morning", "after lunch", "at work", "during the night", "on the way home"]


def picture(shape: str, draw: random.Random) -> Image.Image:
    """Draw a light shape on a dark ground."""
    width, height, radius = draw.randint(64, 96), draw.randint(64, 96), draw.randint(16, 26)
    image = Image.new("RGB", (width, height), tuple(draw.randint(0, 90) for _ in range(3)))
    centre = (width // 2 + draw.randint(-5, 5), height // 2 + draw.randint(-5, 5))
    corners = {"Circle": 60, "Square": 4, "Triangle": 3}[shape]
    colour = tuple(draw.randint(150, 255) for _ in range(3))
    ImageDraw.Draw(image).regular_polygon((centre, radius), corners, rotation=draw.randint(0, 359), fill=colour)
    return image


def notes(count: int, draw: random.Random) -> list[dict[str, str]]:
    """Draw notes with their urgency."""
    return [
        {"note": f"{draw.choice(PEOPLE)} has {draw.choice(COMPLAINTS[urgent])} {draw.choice(TIMES)}.", "urgent": urgent}
        for urgent in draw.choices(list(COMPLAINTS), k=count)
    ]


def questions(count: int, draw: random.Random) -> list[dict[str, str]]:
    """Draw prompts, and answers in the style of the house."""
    advice = {"yes": "Triage: red. Come in now.", "no": "Triage: green. Book a visit."}
    return [{"prompt": row["note"], "answer": advice[row["urgent"]]} for row in notes(count, draw)]


def write_lines(name: str, rows: list[dict[str, str]]) -> None:
    """Write JSONL."""
    Path(name).write_text("".join(f"{json.dumps(row)}\n" for row in rows), encoding="utf-8")


def main() -> None:
    """Write all files."""
    draw = random.Random(0)  # noqa: S311 - the same files every time
    for site, counts in SHAPES.items():
        for shape, count in counts.items():
            (folder := Path(site, shape)).mkdir(parents=True, exist_ok=True)
            for number in range(count):
                picture(shape, draw).save(folder / f"{number}.png")
        write_lines(f"{site}-chat.jsonl", questions(40, draw))
    write_lines("north.jsonl", notes(120, draw))
    with Path("south.csv").open("w", encoding="utf-8", newline="") as file:
        writer = csv.DictWriter(file, ["note", "urgent"])
        writer.writeheader()
        writer.writerows(notes(100, draw))
    picture("Circle", draw).save("new.jpg")


if __name__ == "__main__":
    main()
