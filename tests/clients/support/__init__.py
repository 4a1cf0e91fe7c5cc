"""Clusters and Python environments for the tests."""
