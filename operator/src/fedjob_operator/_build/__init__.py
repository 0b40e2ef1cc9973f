"""Configuration of programs, and documents of Kubernetes objects: pure functions of the job."""
