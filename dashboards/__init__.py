"""Shows runs in the browser: the dashboard's page and server, the dashboard as one file, and MLflow's own interface."""

from minrl.core.clone_check import check_package_links
from minrl.core.moved import keep_former_names

check_package_links()
keep_former_names(__name__)
