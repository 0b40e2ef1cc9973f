"""Install a job's requirements in a pod, on top of the packages of its image.

`installer` writes them into a folder of their own, from the text that `lock` describes. `activation` lets the pod's
program import from there. Start with `installer`.
"""
