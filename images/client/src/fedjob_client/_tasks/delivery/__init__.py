"""The ways in which the answers to a task leave a process.

A delivery holds its clients' answers, keeps them for another attempt, and sends them when the runner asks. `replies`
returns statistics to the operator. `uploads` sends updates to the aggregator, singly or as a `partial_sum`, and keeps
track of them in an `outbox`. A partial sum is *open* while it takes updates, and *sealed* once its upload has begun.
``due_at`` is the time of the next ``send``: 0 for at once, infinity for not yet. No delivery knows the algorithm:
float32 tensors are weighted, and float64 tensors are added as they are. The deliveries with masks are in
`fedjob_client._secure`. This folder may import `transfer`, `machine` and the layers below `_tasks`, but not the runner.
Start with `interface`.
"""
