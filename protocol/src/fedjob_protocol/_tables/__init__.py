"""Tables across sites: what each site tells, how the answers are pooled, and how rows become examples. Pure."""
