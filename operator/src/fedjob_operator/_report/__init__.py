"""Turn the records of a complete job into its report: a web page, a spreadsheet or JSON.

`job_results` holds what the job has stored, with true counts. `assembly` builds a `document` from that, which
`webpage`, `figures` and `spreadsheet` only format. A workload adds the description of the data, and its own sections,
through `workload`.

A *small count* is above 0 and below ``min_count``, which is 5 unless a site asks for more. It could identify patients,
so it is hidden before it enters the document. A *cover* is a further cell that is hidden so that a total does not
reveal a small count; `suppression` has the rules. *Table 1* describes the columns of the data, as in a medical paper.

The command line builds most reports. The folder belongs to the operator because that sends the report to the sites of
a federation (`sharing`): a job from ``kubectl apply`` has no command that could. Most modules here import NumPy, so the
operator loads them only then. They may import the protocol, `_api` and `_core`, and no adapter. Start with `assembly`.
"""
