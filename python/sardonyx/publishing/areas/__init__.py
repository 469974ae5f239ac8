"""Geographic areas of subscriptions and documents."""
