"""The parts of a report that come from a formula. Its stored result has true counts, which are hidden here."""
