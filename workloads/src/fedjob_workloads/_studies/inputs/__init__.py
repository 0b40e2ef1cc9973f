"""Compare between sites what a study reads beyond the surveyed columns: its subset, dates and computed terms."""
