"""Scenarios on an emulated wide-area network. `distance.py` runs each in a sandbox of its own."""
