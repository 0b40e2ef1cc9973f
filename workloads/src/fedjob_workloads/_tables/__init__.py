"""Tables: what studies, trees, fine-tuning and all other jobs on a site's files have in common."""
