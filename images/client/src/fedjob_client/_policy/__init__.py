"""A site's policy, which limits what another organisation's jobs may do with its data.

A server chooses models, data sets and trainers by name; the files and classes behind these names come from the site.
`policy` has the schema of ``site.yaml``, and `admission` holds a job to it. In a federation, `job_policy` narrows the
policy to a job's mandate. No row is read here: the rules on rows are in the workload of tables, and without it
`job_data` refuses every job that they would guard.

An entry of ``data`` has a path, and the parameters that the site fixes, its ``model_extra``. Its *reader*, or format,
is the built-in data set for it, such as ``table``. A policy may list in an entry's ``offer`` the only columns that jobs
see; the others are *withheld*. A site's *terms* are the plain facts of its policy.

This folder may import the protocol and `_datasets`, but not NumPy. Start with `admission`.
"""
