"""The aggregator's upload rate, memory and standbys."""
