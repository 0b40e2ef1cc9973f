"""Table 1: the analysed rows, by the groups of ``by``."""
