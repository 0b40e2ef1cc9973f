"""Fault tests on a real cluster: killed containers, restarted kubelets, drained and stopped nodes."""
