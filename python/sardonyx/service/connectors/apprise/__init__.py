"""Mail, chat and push as kinds of endpoint, configured by Apprise URLs."""
