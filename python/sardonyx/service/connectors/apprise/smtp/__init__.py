"""Mail over SMTP. Apprise parses the URL of the channel; the standard library builds and sends the mail."""
