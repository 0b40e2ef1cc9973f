"""The life cycle of trainers: how one is created, called, and given the state that its client keeps."""
