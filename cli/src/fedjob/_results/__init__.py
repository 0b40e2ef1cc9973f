"""Read what a job has produced, on this machine or on a cluster: its state, models, predictions and report.

A *source* is the place of a job: the folder of a run, or a resource on a cluster. A *card* is the JSON that describes a
saved model. `description` explains a job's state, `models` and `prediction` use its checkpoints, and `workload` lists
what a workload may add. `review`, `partition` and `privacy_forecast` look at a job before it runs.

Both the Python API and the commands call this folder, so it returns and raises, and never prints. It may import
`_federation`, `_cluster`, `_manifest`, `_local` and the operator, and runs the client as a process.
Start with `source`.
"""
