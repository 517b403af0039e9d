"""The drill of a full disk: `command` is the operator, and `workload` the applications."""
