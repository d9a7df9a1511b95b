"""Runs the tests of all Rust test executables in one pool, and records how long each takes."""
