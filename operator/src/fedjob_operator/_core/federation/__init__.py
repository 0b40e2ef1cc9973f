"""The decisions about a job in a federation, and about the federation's hub.

The hub is the program that sites connect to. A job announces its scope there, which the wire calls its analysis. The
sites approve that, and the hub then admits the job. This folder may import `steps`, `scheduling`, `diagnostics` and
`state`. Start with `admission`.
"""
