#!/usr/bin/env python3
"""Write the tables of four imaginary hospitals next to this file. Each hospital saves its table in another way."""

import csv
import math
import random
from pathlib import Path
from zipfile import ZipFile

import pyarrow as pa
from pyarrow import parquet

HERE = Path(__file__).parent
SMOKING = {"never": 0.0, "former": 0.3, "current": 0.7}
"""Log hazard ratios."""
FOLLOW_UP = 365
Row = dict[str, str | float | None]


def patients(site: str, count: int, mean_age: float) -> list[Row]:
    """Draw patients, and the days until they return to the hospital."""
    draw = random.Random(site)  # noqa: S311 - the same tables every time
    rows: list[Row] = []
    for number in range(count):
        age, bmi, creatinine = round(draw.gauss(mean_age, 11)), draw.gauss(27, 4), draw.lognormvariate(0, 0.3)
        is_male, has_diabetes = draw.random() < 0.52, draw.random() < 0.25
        (smoking,) = draw.choices(list(SMOKING), [5, 3, 2])
        risk = 0.05 * (age - 65) + 0.03 * (bmi - 27) + 0.9 * (creatinine - 1) + 0.2 * is_male + 0.7 * has_diabetes
        days = math.ceil(draw.expovariate(math.exp(risk + SMOKING[smoking]) / 1600))
        rows.append(
            {
                "Patient": f"{site[0].upper()}{number:04}",
                "Age": age,
                "Sex": "male" if is_male else "female",
                "BMI": round(bmi, 1) if draw.random() > 0.03 else None,
                "Smoking": smoking,
                "Diabetes": "yes" if has_diabetes else "no",
                "Creatinine": round(creatinine, 2),
                "Days": min(days, FOLLOW_UP),
                "Readmitted": "yes" if days <= FOLLOW_UP else "no",
            }
        )
    return rows


def write_text(name: str, lines: list[list], delimiter: str, encoding: str) -> None:
    """Write a table with separators."""
    with (HERE / name).open("w", encoding=encoding, newline="") as file:
        csv.writer(file, delimiter=delimiter).writerows(lines)


def write_workbook(name: str, lines: list[list]) -> None:
    """Write the five parts of a minimal workbook, so that this example needs no further library."""

    def cell(value: str | float | None) -> str:
        if isinstance(value, str):
            return f'<c t="inlineStr"><is><t>{value}</t></is></c>'
        return "<c/>" if value is None else f"<c><v>{value}</v></c>"

    def link(kind: str, target: str) -> str:
        item = f'<Relationship Id="r1" Type="{links}/{kind}" Target="{target}"/>'
        return f'<Relationships xmlns="{schemas}/package/2006/relationships">{item}</Relationships>'

    schemas, media = "http://schemas.openxmlformats.org", "application/vnd.openxmlformats"
    links, main = f"{schemas}/officeDocument/2006/relationships", f'xmlns="{schemas}/spreadsheetml/2006/main"'
    rows = "".join(f"<row>{''.join(map(cell, line))}</row>" for line in lines)
    sheets = '<sheets><sheet name="Patients" sheetId="1" r:id="r1"/></sheets>'
    types = f'<Default Extension="rels" ContentType="{media}-package.relationships+xml"/>' + "".join(
        f'<Override PartName="/xl/{part}.xml" ContentType="{media}-officedocument.spreadsheetml.{kind}+xml"/>'
        for part, kind in (("workbook", "sheet.main"), ("worksheets/sheet1", "worksheet"))
    )
    with ZipFile(HERE / name, "w") as book:
        book.writestr("[Content_Types].xml", f'<Types xmlns="{schemas}/package/2006/content-types">{types}</Types>')
        book.writestr("_rels/.rels", link("officeDocument", "xl/workbook.xml"))
        book.writestr("xl/_rels/workbook.xml.rels", link("worksheet", "worksheets/sheet1.xml"))
        book.writestr("xl/workbook.xml", f'<workbook {main} xmlns:r="{links}">{sheets}</workbook>')
        book.writestr("xl/worksheets/sheet1.xml", f"<worksheet {main}><sheetData>{rows}</sheetData></worksheet>")


def lines_of(rows: list[Row]) -> list[list]:
    """Return the header and the rows."""
    return [list(rows[0]), *(list(row.values()) for row in rows)]


if __name__ == "__main__":
    write_workbook("north.xlsx", [["Discharges from internal medicine"], [], *lines_of(patients("north", 900, 66))])
    south = lines_of(patients("south", 700, 69))
    commas = [["n/a" if value is None else str(value).replace(".", ",") for value in line] for line in south]
    write_text("south.csv", commas, ";", "utf-8-sig")
    east = lines_of(patients("east", 500, 62))
    write_text("east.txt", [[str(value or "?").upper() for value in line[::-1]] for line in east], "\t", "utf-16")
    west = [row | {"Diabetes": row["Diabetes"] == "yes"} for row in patients("west", 150, 64)]
    parquet.write_table(pa.Table.from_pylist(west), HERE / "west.parquet")
