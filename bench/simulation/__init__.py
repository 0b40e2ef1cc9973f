"""Many clients on one machine, side by side with pfl-research."""
