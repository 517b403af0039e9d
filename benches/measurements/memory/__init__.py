"""The loads of `benches/compare memory`."""
