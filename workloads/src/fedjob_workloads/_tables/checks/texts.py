"""Read a file of texts, for `fedjob predict`.

The program takes the file and its name as arguments, and the parameters of the job's data on standard input. It prints
the inputs of ``/predict``.
"""

import json
import sys
from pathlib import Path

from fedjob_client.errors import DataError
from fedjob_workloads._tables.site.example_prediction import as_entry, texts_in


def main() -> None:
    """Run the program."""
    path, shown_name = sys.argv[1:3]
    try:
        texts = texts_in(shown_name, Path(path).read_bytes(), json.load(sys.stdin))
    except DataError as error:
        sys.exit(str(error))
    json.dump([*map(as_entry, texts)], sys.stdout)


if __name__ == "__main__":
    main()
