"""The report of a job: `assembly` builds a `document`, which `webpage` and `spreadsheet` format.

It is a part of the operator, which sends it to the sites of a federation. Most of its modules import NumPy, so the
operator loads them only then.
"""
