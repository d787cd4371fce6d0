"""Captions say when entropy and KL come from a sample."""

from dataclasses import replace

import pandas as pd
import pytest

from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.figures.panels import describe_measured_responses
from minrl.analysis.publication.methods import build_methods_paragraph
from minrl.analysis.publication.results import PublicationResults
from minrl.analysis.publication.tables.late import build_late_means_report
from minrl.analysis.runs.scoring import describe_scored_sample
from minrl.core import keys
from minrl.dashboards.documents.panels import build_metric_sections


@pytest.mark.parametrize(
    ("scored", "sample"),
    [
        ([16, 16], "a random sample of 16 of each step's 64 problems"),
        ([0.125, 0.125], "a random sample of 8 of each step's 64 problems"),
        ([16, None], "a random sample of 16 of each step's 64 problems in 1 of 2 runs"),
        ([64, 128], None),
        ([None, None], None),
    ],
)
def test_every_view_names_the_sample(scored, sample, planted):
    runs = planted({"grpo": {}, "raft": {}}, range(1))
    runs = replace(runs, runs=runs.runs.assign(**{"rollout.score_problems": scored, "rollout.prompts_per_step": 64}))
    titles = " ".join(section["title"] for section in build_metric_sections(runs, runs.logged))
    texts = [describe_measured_responses(runs), build_late_means_report(runs)[0], titles]
    texts.append(build_methods_paragraph(PublicationResults(Comparisons([runs]), "grpo")))
    for text in texts:
        if sample is None:
            assert "random sample" not in text
        else:
            assert sample in text


@pytest.mark.parametrize(("problems", "sample"), [(12, "a sample of 16 of each step's 48 responses"), (4, "")])
def test_a_sample_that_is_spread_over_the_problems_is_counted_in_responses(problems, sample, planted):
    runs = planted({"grpo": {}, "raft": {}}, range(1))
    sizes = {"rollout.score_problems": 0.125, "rollout.prompts_per_step": problems, "rollout.n": 4}
    errors = runs.metrics[runs.metrics["key"] == keys.ROLLOUT_ENTROPY].assign(key=keys.ROLLOUT_KL_K1_ERROR)
    runs = replace(runs, runs=runs.runs.assign(**sizes), metrics=pd.concat([runs.metrics, errors], ignore_index=True))
    assert describe_scored_sample(runs).partition(" measured on ")[2] == sample
