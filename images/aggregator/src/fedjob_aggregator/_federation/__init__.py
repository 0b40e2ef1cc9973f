"""The hub of a federation: it has the only public address, knows the sites, and forwards to the jobs.

Each site's agent polls the hub, and starts a member for each job that it approves. The coordinator manages sites and
jobs on a second port. The hub is a program of its own, so that its public port has only the routes that sites and
researchers need.

In this folder, ``members`` are the federation's sites. The *list of keys* has the public keys of all that have joined.
The operator's announcement of a job is a *lease*: the job pauses unless that is renewed. A job is *admitted* at a site
once it may run there. A *notice* answers an agent's poll, and lists the site's jobs. A *pass* is a member's credential
for one job, and the *authority* issues the hub's TLS certificates. A *tag* is a hash of an answer, by which a caller
waits for a change.

Start with `state`. The rules in `membership`, `jobs` and `admission` are pure; `folder` stores their results, and
`forwarding` carries the members' traffic. For projects, `proposals`, `projects` and `requests` are pure, and
`project_store` stores them. This folder may import the rest of the aggregator, apart from its command.
"""
