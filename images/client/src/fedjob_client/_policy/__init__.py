"""A site's policy, which limits what another organisation's jobs may do with its data, and the site's audit log.

A server chooses models, data sets and trainers by name; the files and classes behind these names come from the site.
`policy` has the schema of ``site.yaml``, and `admission` holds a job to it. In a federation, a *mandate* records what
the site's people have approved, and `job_policy` narrows the policy to that. `placement` decides whether a job trains
in a pod. No row is read here: the rules on rows are in `_tables`. This folder may import the protocol and `_datasets`,
but not NumPy. Start with `admission`.
"""
