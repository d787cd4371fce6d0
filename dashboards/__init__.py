"""Shows runs in the browser: the dashboard's page and server, the dashboard as one file, and MLflow's own interface.

The dashboard computes nothing: its numbers come from `analysis`. The page and the files of `minrl report` draw the same
JSON. Text of models is never shown as HTML.
"""

from minrl.core.clone_check import check_package_import

check_package_import(__name__)
