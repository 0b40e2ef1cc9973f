"""A site in a federation: joining, keys, its offer, the approval of jobs, and their results.

The hub knows the sites and announces jobs. The site's agent only connects out: it polls the hub, and starts a member
for each approved job. A job's code and its crashes thus stay apart from other jobs, and a changed policy needs no
restart.

The *enrolment* is the record that ``join`` stores: the site's name, the hub's identity and the agent's options. A
*notice* is the hub's description of a job or a project. A job that the hub announces again after its end begins a new
*run*, with results of its own. A list of the sites' public keys is *accepted* once a person has confirmed it, or if it
differs from the last accepted one only by keys that their predecessors have signed. A list that an honest hub cannot
have sent sets the *alarm*. A site's *own* model is the job's final one with the layers that stayed at the site
(``model.exclude``), or the one that it has trained alone.

The agent itself loads no NumPy. The package's README has a map of the folders.
"""
