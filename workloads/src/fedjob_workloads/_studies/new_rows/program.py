"""Predict with a study's equation, for `fedjob predict` and `Report.predict`.

Standard input has a JSON object with the ``equation``, the ``time``, the ``id`` column, and the rows: as ``objects``,
or as the paths of ``files`` by their names. The program prints the predictions as JSON.
"""

import json
import sys
from pathlib import Path

from fedjob_client.errors import ClientError
from fedjob_workloads._studies.new_rows.reading import predict_table, read_inputs
from fedjob_workloads._studies.schemas.equation import Equation


def main() -> None:
    """Run the program."""
    request = json.load(sys.stdin)
    equation = Equation.model_validate(request["equation"])
    files = {name: Path(path).read_bytes() for name, path in request["files"].items()}
    try:
        table = read_inputs(equation, request["objects"], files, request["id"])
        answer = predict_table(equation, table, time=request["time"])
    except ClientError as error:
        sys.exit(str(error))
    sys.stdout.write(json.dumps(answer._asdict()))


if __name__ == "__main__":
    main()
