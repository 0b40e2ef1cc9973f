"""Run a script's ranks on several *nodes*, which are the pods of one client. Start with `leading`.

The *first node* runs the client, and the *further* ones wait in `following` for its orders. Each node runs `torchrun`,
which starts one `worker` for each rank. A worker dials the client, runs the script as its child, and passes its
messages on. To the client it is a `distant` process among its `Children`. A local run starts the torchrun of each node
itself.

All connections are made anew for each start of the script, and closing them ends it. Ranks wait on them between rounds,
where no timeout of PyTorch runs.
"""
