"""A federation as its coordinator reaches it: in a folder of this machine, or on a cluster.

The coordinator sees no file, so jobs are drafted from the catalogue and compared with it (`checks`) before any
site is asked to approve them. A *finding* is a pair of a site's name and a sentence about it. A *comparison* has a
drafted job so far beside its sites' offers.

Start with `hub`. A researcher has only the hub's public port: see `login` and `projects`. This folder imports
`fedjob._cluster`, `fedjob._manifest` and what they import.
"""
