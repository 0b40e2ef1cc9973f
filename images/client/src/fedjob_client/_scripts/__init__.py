"""The client's side of a training script: a trainer that passes each call to the script's own process.

`process` starts and ends that process, `stacks` finds out where it is, and `messages` has what the two exchange. The
other side is `fedjob_client.script`. This folder imports the trainer interface, but never PyTorch.
Start with `trainer`.
"""
