"""Train a site's job in a pod of its own, which gets a GPU and the data, but no key and no egress.

The job's member stays in the agent's pod, with the site's keys, policy, masks, ledgers and audit log. It dials the
training pod, sends it the job's code, state and models, and takes what comes back as untrusted input.

`work` answers a task, `training_pod` is the job's `RemoteTrainer`, `nodes` speaks to all pods of a client, and
`conversation` to one. `answers` and `failures` check what returns. `kubernetes` implements `launcher`, and looks for
ways out of a pod. Start with `work`.
"""
