"""``python -m minrl`` is the command `minrl`."""

from minrl.cli.main import main

main()
