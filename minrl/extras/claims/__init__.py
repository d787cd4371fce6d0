"""Plans and extends sweeps so that they decide claims."""
