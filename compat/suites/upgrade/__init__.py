"""A rolling upgrade of a cluster from the previous release."""
