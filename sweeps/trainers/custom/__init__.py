"""Plans and runs trials of other trainers than minrl's. Start at `command_trainer`."""
