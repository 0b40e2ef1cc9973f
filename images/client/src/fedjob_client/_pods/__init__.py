"""Train a site's job in a pod of its own, which gets a GPU and the data, but no key and no network.

The job's *member* stays in the agent's pod, with the site's keys, policy, masks, ledgers and audit log. It dials the
training pod, sends it the job's code, state and models, and takes what comes back as untrusted input.

This folder may import `_tasks` and the layers below it. Start with `launcher`.
"""
