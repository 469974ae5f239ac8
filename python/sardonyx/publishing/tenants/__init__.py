"""What keeps tenants apart while documents are published: budgets, storage quotas and suspensions.

A tenant's ids are stored with its name as a prefix, as in `@acme:big`, and each of its subscriptions is limited to a
stream that it may read. Indexes therefore keep tenants apart without knowing of them.

All tenants' filters and transformations share one index. Each tenant's joins have their own state, which gives the
tenant an exact memory quota and its own watermark.

Rejected alternatives: With an index per tenant, every document would be matched thousands of times. In a shared join
state, any tenant could move the watermark. SQLite has neither schemas nor row-level security.
"""
