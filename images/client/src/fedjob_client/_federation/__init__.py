"""A site in a federation: joining, keys, its offer, the approval of jobs, and their results.

A federation's *hub* knows the sites and announces jobs. The site's *agent* only connects out: it polls the hub, and
starts a *member*, an ordinary client process, for each approved job. A job's code and its crashes thus stay apart from
other jobs, and a changed policy needs no restart. `offer` tells the coordinator what the site has, `approval` decides
on jobs, and `members` runs them. This folder may import the client's other folders, but the agent itself loads no
NumPy. Start with `loop`.
"""
