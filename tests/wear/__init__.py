"""What a cluster consumes over time: a soak test, and a measurement of its running costs."""
