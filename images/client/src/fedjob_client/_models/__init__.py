"""The built-in models, with hand-written gradients."""
