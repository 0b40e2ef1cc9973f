"""TLS, secure sums and differential privacy: the parts that several programs share. See docs/consortium/index.md."""
