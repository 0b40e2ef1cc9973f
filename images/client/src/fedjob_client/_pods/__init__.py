"""Train a site's job in a pod of its own, which gets a GPU and the data, but no key and no egress.

The job's member stays in the agent's pod, with the site's keys, policy, masks, ledgers and audit log. It dials the
training pod, sends it the job's code, state and models, and takes what comes back as untrusted input.

- In the member: `work` answers a task, `training_pod` keeps a pod ready, and `conversation` speaks to it. `answers`,
  `failures` and `state` check what returns. `stand_in` takes the trainer's place.
- In the pod: `program` starts, `server` takes the member's requests, and `pod_job` runs the job's code.
- Between them: `link` and `messages`.
- `kubernetes` implements `launcher`, and looks for ways out of a pod, other than the ports of its own node.

This folder may import `_tasks` and the layers below it. Start with `work`.
"""
