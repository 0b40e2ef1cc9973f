"""Rounds of a large model in fedjob and in NVFLARE. Start with `large_round`."""
