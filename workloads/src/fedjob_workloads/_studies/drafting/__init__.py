"""The manifest that ``fedjob init --formula`` writes. Only the part ``draft`` calls this folder.

Start with `document`, which needs no data. `files` completes it from files on this machine, and `catalogue` from the
columns that a federation's sites offer. Under secure aggregation, both *declare* the study's columns and their values
in ``privacy.columns``. This folder may import the command line.
"""
