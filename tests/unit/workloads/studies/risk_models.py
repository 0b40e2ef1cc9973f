"""Predictions and validations of a report, in one process."""

from fedjob_workloads._studies.new_rows.reading import predict_table, read_inputs
from fedjob_workloads._studies.schemas.equation import stored_equation


def predictions(report, rows, time=None):
    """Predict for a data frame, which is saved as CSV, or for a list of mappings."""
    equation = stored_equation(report.to_dict())
    files = {} if isinstance(rows, list) else {"new.csv": rows.to_csv(index=False).encode()}
    return predict_table(equation, read_inputs(equation, rows, files), time=time)


def measures(report, site=None):
    return {record["measure"]: record for record in report.validation if record["site"] == site}
