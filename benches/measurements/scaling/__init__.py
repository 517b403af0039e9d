"""The cases of `benches/compare scaling`. Each takes a new broker and a size, and returns costs."""
