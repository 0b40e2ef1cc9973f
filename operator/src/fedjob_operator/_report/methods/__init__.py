"""The sentences of a report's section "Methods", and its title.

Authors copy these into papers, so each sentence is written only if the job's records show that it is true. A module
covers one subject: `training`, `protection` or `evaluation`. A workload composes its paragraph from these and its own
sentences. The folder imports the modules of the report that compute figures, and none that formats.
"""
