"""The client's part of differential privacy: training with noise, the ledgers that limit it, and what is refused."""
