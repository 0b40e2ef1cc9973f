"""Read, change, check, draft and write manifests.

A *document* is a manifest as plain dictionaries, and a *job* is the validated `FederatedJob`. A *draft* is the manifest
for the options of ``fedjob init``, with notes on each choice. The user's code and data are only loaded in child
processes.

Start with `reading`; `workload` lists what a workload can add to the checks. This folder imports `fedjob._local`, the
operator's API, validation and core, and the protocol.
"""
