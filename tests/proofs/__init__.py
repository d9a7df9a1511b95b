"""The Coq proof of the commit rule, and the test vectors that it computes."""
