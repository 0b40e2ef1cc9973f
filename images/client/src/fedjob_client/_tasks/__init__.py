"""The tasks of a job: download a model, train or evaluate it, upload the result."""
