"""Read a file of texts, for `fedjob predict`.

The program takes the file and its name as arguments, and the parameters of the job's data on standard input. It prints
the inputs of ``/predict``.
"""

import json
import sys
from pathlib import Path

from fedjob_client._program.examples import as_entry, texts_in
from fedjob_client.errors import DataError


def main() -> None:
    """Run the program."""
    try:
        texts = texts_in(sys.argv[2], Path(sys.argv[1]).read_bytes(), json.load(sys.stdin))
    except DataError as error:
        sys.exit(str(error))
    json.dump([*map(as_entry, texts)], sys.stdout)


if __name__ == "__main__":
    main()
