"""The program that tests a job's ``spec.results``, and writes its model, card and report there.

The operator starts it in a pod, and ``fedjob run`` as a process; `fedjob_operator._api.results` has its environment. It
saves the files with the classes behind ``fedjob model pull`` and ``fedjob report``. This folder may import `_api` and
all below it, and nothing imports it. Start with `writer`.
"""
