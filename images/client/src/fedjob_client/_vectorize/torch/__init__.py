"""Train the clients of a `TorchTrainer` together, for ``training.vectorize``.

A step of the default loop is recorded once as PyTorch's basic operations (`recording`, `recorder`). The resulting
`program` is replayed without modules or autograd (`replay`): for one client, or for 32 at once (`wide`). A recording
serves another client only if all that the user's code can read is equal there (`captured_state`). Some steps
(`sampling`) are compared with the trainer's own (`comparison`).

Replay is used in place of ``torch.func.vmap`` because the user's code then runs once for each client, with that
client's identity and seed (`steps`). So values that differ among clients stay right, and dropout has the masks of the
ordinary loop. Where a trainer cannot be followed, add a refusal rather than more inspection.

Operations work on flat *blocks* of memory, each known by a number, its *slot*. A `Ref` locates a tensor in a block.
*Constants* are the tensors that a step reads besides model and batch, such as class weights. A *wide* step runs for
many clients, which are the first axis of every block. A trainer's `Reach` describes the state that its code can read,
and a *shelf* of the `Library` caches the recordings for one such state, by the shape of the batch.

This folder imports PyTorch and `fedjob_client.torch`. Start with `group`.
"""
