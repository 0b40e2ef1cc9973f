"""What a site stores: its folder, its own key, the keys that it trusts, and its audit log. Start with `folder`."""
