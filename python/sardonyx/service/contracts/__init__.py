"""What a connector implements, and what the service promises it."""
