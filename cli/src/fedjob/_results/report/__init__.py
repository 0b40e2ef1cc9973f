"""The report of a job: `assembly` builds a `document`, which `webpage` and `spreadsheet` format."""
