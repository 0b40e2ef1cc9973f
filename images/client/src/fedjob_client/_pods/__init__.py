"""The program of a site's training pod, and all that it shares with the member in `fedjob_agent._pods`.

`program` starts, `server` takes the member's requests, and `pod_job` runs the job's code. `link` connects the two,
which then exchange `messages` and copy the client's `state`.

This folder may import `_tasks` and the layers below it. Start with `messages`.
"""
