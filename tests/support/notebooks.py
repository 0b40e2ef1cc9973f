"""Execute notebooks in a real kernel."""

import asyncio
import json
import shutil

import nbformat
from nbclient import NotebookClient

from tests.support.repository import ROOT
from tests.support.runs import environment


def execute_example(folder, *, without=(), **variables):
    """Run the example without the cells that have some tags; return the outputs by the last line of their cell."""
    shutil.copy(ROOT / "examples/60-study/make_data.py", folder)
    book = nbformat.read(ROOT / "examples/60-study/notebook.ipynb", 4)
    book.cells = [c for c in book.cells if c.cell_type == "code" and not {*without} & {*c.metadata.get("tags", ())}]
    settings = environment(IPYTHONDIR=str(folder), **variables)
    asyncio.run(NotebookClient(book, timeout=400).async_execute(cwd=folder, env=settings))
    return {cell.source.splitlines()[-1]: json.dumps(cell.outputs) for cell in book.cells}
