"""The proof of chaos: `command` judges the series, and `trial` tests one pipeline once."""
