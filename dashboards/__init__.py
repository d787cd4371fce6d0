"""Shows runs in the browser: the dashboard's page and server, the dashboard as one file, and MLflow's own interface."""

from minrl.core.moved import keep_former_names

keep_former_names(__name__)
