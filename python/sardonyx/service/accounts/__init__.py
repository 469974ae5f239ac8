"""What the operator and each tenant can do with the service, under their own ids and quotas."""
