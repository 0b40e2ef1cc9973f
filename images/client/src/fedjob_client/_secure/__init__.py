"""A party of secure sums: a client, or a host of many. protocol/README.md has the steps."""
