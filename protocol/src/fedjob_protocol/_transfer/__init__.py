"""Move a large file over a bad link, in either direction. Nothing here knows what the bytes mean.

A *range* is the part of a file that one request moves, and a *flight* is such a request on its way. Several fly at
once, and each byte that arrives is *kept*, even if its request breaks. `plan` chooses the ranges, and `driver` runs
them. `download` and `upload` are the two directions over HTTP. Start with `plan`.
"""
