"""Train one client on several GPUs, with DistributedDataParallel. The client's own process is rank 0."""
