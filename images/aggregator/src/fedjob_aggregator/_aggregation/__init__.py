"""Add the verified uploads of a round, and compute the next model from their totals.

To *fold* an update is to add it to exact integer sums; to *spool* it is to keep it on disk, for a strategy that
compares updates. Start with `totals`, which serves both. The writer calls this code one step at a time. It may import
`_rounds`, `_storage` and the protocol.
"""
