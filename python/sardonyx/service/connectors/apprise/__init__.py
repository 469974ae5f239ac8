"""Mail, chat and push as kinds of endpoint, sent with Apprise."""
