"""Which metrics the panels of a figure show."""

from dataclasses import replace

import pandas as pd

from minrl.analysis.figures.panels import KL_K1_PANEL, KL_K3_PANEL, choose_kl_panel


def test_kl_is_shown_by_the_estimator_that_all_variants_logged(planted):
    runs = planted({"grpo": {}, "trl": {}}, range(1))
    k1 = runs.metrics[runs.metrics["key"] == KL_K1_PANEL.key]
    k3 = k1.assign(key=KL_K3_PANEL.key)
    assert choose_kl_panel(replace(runs, metrics=pd.concat([k1, k3]))) is KL_K1_PANEL
    assert choose_kl_panel(replace(runs, metrics=pd.concat([k1[k1["variant"] == "grpo"], k3]))) is KL_K3_PANEL
