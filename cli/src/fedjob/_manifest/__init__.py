"""Read, change, check, draft and write manifests.

A *document* is a manifest as plain dictionaries, and a *job* is the validated `FederatedJob`. A *request* holds the
options of ``fedjob init``, and a *draft* is the manifest for them, with notes on each choice. A *rehearsal* runs a
job's survey of the sites' files on this machine; a *trial* trains one client on a few examples. The user's code and
data are only loaded in child processes.

Start with `reading`. Drafts begin in `draft`, and `workload` lists what a workload can add to drafts and checks. This
folder imports `fedjob._local`, the operator's API, validation and core, and the protocol.
"""
