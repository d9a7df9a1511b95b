"""docs/operators/adoption.md: a live domain moves in and out, and its operators only follow `torrens status`."""
