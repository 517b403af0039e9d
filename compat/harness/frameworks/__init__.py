"""The jobs of the `frameworks` suite. Each module has `prepare()` and `run(scenario)`."""
