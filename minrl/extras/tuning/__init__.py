"""`minrl tune`: writes a copy of a sweep file that has a `search`. The sweep itself does the rest."""
