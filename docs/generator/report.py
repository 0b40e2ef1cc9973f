"""The reference of a report's JSON and CSV, from the models of the document."""

from collections.abc import Iterator
from dataclasses import fields
from typing import Final

from pydantic.alias_generators import to_camel
from pydantic.json_schema import JsonSchemaValue

from fedjob_operator._report.csv_lines import HEADER
from fedjob_operator._report.privacy import Privacy
from fedjob_operator._report.workload import workload_attributes
from fedjob_workloads._studies.paper.document import Paper
from fedjob_workloads._studies.schemas.equation import Equation
from generator.keys import Keys
from generator.markdown import codes, page, table

CSV_SECTIONS: Final = {
    "adjusted and crude estimates": "`coefficients` and `crude`",
    "Table 1 of a formula": (
        "`baseline`, `baselineRows` and `baselineMissing`. The column `site` holds the group of `by`, and is empty "
        "for the total."
    ),
    "characteristics by site": "`table1`, `missing` and `rows`",
    "Kaplan-Meier curves": "`survival` and `atRisk`",
    "the records of a method": "its key in JSON, such as `effects` or `balance`",
    "a plan": "`overview`, and for each further model sections such as `models/women/coefficients`",
    "the comparison with local models": (
        "`localBaseline`, `localBaselineHistory`, `localBaselineRoc` and `localBaselineConfusion`. In the last, "
        "`name` is the true class, and `level` is the predicted one."
    ),
}


def report() -> str:
    """Return the page."""
    keys = Keys("serialization", omitted=["WorkloadResult"])  # a study's report has that result in its other keys
    schema = keys.schema(Paper)
    schema["properties"].update(_extra_fields(keys))
    privacy_keys = codes(to_camel(field.name) for field in fields(Privacy))
    schema["properties"]["privacy"]["description"] += f" [Its keys](python.md#privacy) are {privacy_keys}."
    keys.place(schema, "JSON")
    return page(
        "Report JSON and CSV",
        "`fedjob report -o json` and `-o csv` export [a report](../studies/report.md). Estimates have full precision, "
        "and small counts are hidden as on the page.",
        "**Coefficients are on the scale of the linear predictor**, in the units of your files. Exponentiate them to "
        "get odds, rate, risk or hazard ratios. Terms are spelled as at the first site, in forms such as `age`, "
        "`arm=placebo:age`, `log(BMI)`, `.site=north` and `(intercept)`.",
        "## CSV",
        f"Each line has one value, in the columns {codes(map(str, HEADER))}. "
        "The column `level` also numbers the points of curves and the rows of results. Text that a spreadsheet would "
        "run as a formula gets a leading apostrophe.",
        table(("part of the report", "values of `section`"), CSV_SECTIONS.items()),
        "## JSON",
        "The job decides which keys are present. A hidden value is `null`, and `low` and `high` are the limits of a "
        "95 % confidence interval.",
        keys.table(schema),
        *keys.nested("##"),
    )


def _extra_fields(keys: Keys) -> Iterator[tuple[str, JsonSchemaValue]]:
    """Yield the keys that `Paper` does not declare."""
    for name, attribute in workload_attributes().items():
        record = keys.schema(attribute.record) if attribute.record else {"type": "object"}
        yield to_camel(name), {"type": "array", "items": record, "description": attribute.description}
    yield "equation", {"$ref": keys.schema(Equation), "description": "The model that `predict` applies to new rows."}
    layout = "Only in the file that a project's sites get. fedjob formats the report with it; its content may change."
    yield "layout", {"type": "object", "description": layout}
