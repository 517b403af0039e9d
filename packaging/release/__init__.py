"""The steps of `packaging/build-release`."""
