"""What a sweep file says about its trials, before a trainer turns that into their settings."""
