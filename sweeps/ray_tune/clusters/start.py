"""Runs `ray start` with the same options, without the requests that Ray's usage statistics send to other hosts.

    python -P -m minrl.sweeps.ray_tune.clusters.start --head --port=6379

Only the head node needs this.
"""

import sys

from ray.scripts import scripts

from minrl.sweeps.ray_tune.usage_stats import disable_usage_stats

if __name__ == "__main__":
    disable_usage_stats()
    sys.argv.insert(1, "start")
    scripts.main()
