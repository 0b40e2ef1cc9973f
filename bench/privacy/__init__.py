"""The cost of secure sums and of differential privacy."""
