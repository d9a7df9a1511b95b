"""Ten years of one cluster, whose operators do only what `torrens status` prints."""
