"""The life cycle of trainers: how one is created, called, and given the state that its client keeps.

A client must give the same results whether its process runs on, restarts, or is a *host* of many clients. So each
*step* (a training or an evaluation) starts from the stored state of the step before it. A trainer either declares that
state through `Stateful`, or it is *inferred*: the attributes that differ from those after the constructor. A host
creates a trainer for each call, so that its memory does not grow with its clients and a restart changes nothing.

- Creating and calling: `loader`, `loaded`, `identity`.
- State: `keeper` decides when to store, `states` what, and `state_files` where. `generators` and `transforms`
  have the random numbers, and `devices` moves a state between CPU and GPUs.
- Inferred state: `attributes`, `fingerprints`, `parts`, `profile`, `pickling`, `loop_traces`.
- Shortcuts of a host, which change no result: `trainer_cache`, `blank_trainer`, `base_cache`.
- Facts that the job compares: `provenance` for files and code, `model_signature` for classes and pretrained weights.

This folder may import `_differential`, `_training`, `_tables` and the layers below them, but not `_tasks`. Start with
`loaded`.
"""
