"""The cases of `benches/compare cluster`. Each starts its own servers on loopback."""
