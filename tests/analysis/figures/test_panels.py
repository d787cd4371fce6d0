"""Which metrics the panels of a figure show."""

from dataclasses import replace

import pandas as pd

from minrl.analysis.figures.panels import KL, KL_K1, kl_panel


def test_kl_is_shown_by_the_estimator_that_all_variants_logged(planted):
    runs = planted({"grpo": {}, "trl": {}}, range(1))
    k1 = runs.metrics[runs.metrics["key"] == KL_K1.key]
    k3 = k1.assign(key=KL.key)
    assert kl_panel(replace(runs, metrics=pd.concat([k1, k3]))) is KL_K1
    assert kl_panel(replace(runs, metrics=pd.concat([k1[k1["variant"] == "grpo"], k3]))) is KL
