"""What tests share: guards, oracles, generators and servers."""
