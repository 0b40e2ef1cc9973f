"""Receive uploads, and verify each one as a whole before it may count.

An upload is *staged*, in memory or on disk, and checked while it arrives. A refused one never enters the sums. Start
with `reception`; `quantized` and `sums` check the other formats. This folder may import `_aggregation`, `_rounds`,
`_storage` and the protocol.
"""
