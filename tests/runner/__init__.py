"""Runs the checks of `table`, and stores their results. `.ci/run --help` describes the options."""
