"""The life cycle of trainers: how one is created, called, and given the state that its client keeps.

A client must give the same results whether its process runs on, restarts, or is a host. So each step starts from the
stored state of the step before it. The *state* is whatever a trainer carries from one step to the next, such as an
optimizer's moments. A trainer either declares that state through `Stateful`, or it is *inferred*: the attributes that
differ from those after the constructor. A host creates a trainer for each call, so that its memory does not grow with
its clients and a restart changes nothing.

An object is *shared* if it belongs to the process rather than to one client, as in ``self.data = GLOBAL_DATA``; it is
neither hashed nor stored. An attribute is *unstable* if the constructor gives it another value each time, as in
``self.id = uuid4()``; it is always stored. In this folder, a *base* is the frozen, pretrained part of a model.

- Creating and calling: `loader`, `loaded`, `identity`. `workload` has the questions to a workload.
- State: `keeper` decides when to store, `states` what, and `state_files` where. `generators` and `transforms`
  have the random numbers, and `devices` moves a state between CPU and GPUs.
- Inferred state: `attributes`, `fingerprints`, `parts`, `profile`, `pickling`, `loop_traces`.
- A shortcut of a host, which changes no result: `base_cache`.
- Facts that the job compares: `provenance` for files and code, `model_signature` for classes and pretrained weights.

This folder may import `_differential`, `_training` and the layers below them, but not `_tasks`. Start with `loaded`.
"""
