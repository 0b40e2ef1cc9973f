"""The data formats of jobs on tables, which all programs share.

The code that reads and judges tables is in `fedjob_workloads._tables`. A *summary* is all that a site tells about its
table before round 1. The preparation follows from the summaries of all sites. A *gap* is a missing value.

The preparation is in each checkpoint, so the model file is enough to predict. The original names and the reader's
guesses are only in the round log, so the digest does not depend on how files were saved.

This folder does no I/O, and may import `_records`, `_numerics` and the layers below them. Start with `summary`.
"""
