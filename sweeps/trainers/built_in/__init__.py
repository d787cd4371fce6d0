"""Plans and runs trials of minrl's own trainer, which is in `trainer/`."""
