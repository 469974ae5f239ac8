"""What keeps tenants apart while documents are published: budgets, storage quotas and suspensions."""
