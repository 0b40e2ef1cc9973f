"""A client's HTTP requests to the aggregator: models come in, and updates and reports go out.

Models never pass through the operator. A member resumes a broken `download`, sends large updates as a `chunked_upload`,
and writes each message into its audit log before `connection` sends it. This folder may import `machine`, `metrics` and
the layers below `_tasks`. Start with `aggregator`.
"""
