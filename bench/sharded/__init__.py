"""Rounds of one client whose ranks share a model with FSDP2. Start with `sharded_round`."""
