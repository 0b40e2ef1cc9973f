"""Measure a training loop, whether it is built in, an adapter's or a script's.

`step_meter` counts its steps, `sgd` adds up their size, and `watched_settings` notes the settings that it reads. This
folder may import only the trainer interface and the errors. Start with `step_meter`.
"""
