"""Runs Kubernetes pods without Kubernetes or a container engine."""
