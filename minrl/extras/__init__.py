"""Tools that are built on sweeps: the audit, `explain`, tuning, the rehearsal and sequential claims."""

from minrl.core.moved import keep_former_names

keep_former_names(__name__)
