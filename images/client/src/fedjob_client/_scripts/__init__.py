"""The client's side of a training script: a remote trainer that passes each call to the script's own process.

`process` starts that process, and `messages` has what the two exchange. The other side is `fedjob_client.script`. This
folder imports the trainer interface and `_remote`, but never PyTorch. Start with `trainer`.
"""
