"""A client's HTTP requests to the aggregator: models come in, and updates and reports go out.

Models never pass through the operator. A `download`, and a member's large upload, use the ranges of the protocol. A
member writes each message into its audit log before `connection` sends it. This folder may import `machine`, `metrics`
and the layers below `_tasks`. Start with `aggregator`.
"""
