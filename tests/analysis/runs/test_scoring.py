"""Captions say when entropy and KL come from a sample."""

from dataclasses import replace

import pytest

from minrl.analysis.compare.comparisons import Comparisons
from minrl.analysis.figures.panels import describe_measured
from minrl.analysis.publication.methods import methods_of
from minrl.analysis.publication.results import Results
from minrl.analysis.publication.tables.late import late_report
from minrl.dashboards.documents.panels import sections


@pytest.mark.parametrize(
    ("scored", "sample"),
    [
        ([16, 16], "a random sample of 16 of each step's 64 problems"),
        ([16, None], "a random sample of 16 of each step's 64 problems in 1 of 2 runs"),
        ([64, 128], None),
        ([None, None], None),
    ],
)
def test_every_view_names_the_sample(scored, sample, planted):
    runs = planted({"grpo": {}, "raft": {}}, range(1))
    runs = replace(runs, runs=runs.runs.assign(**{"rollout.score_problems": scored, "rollout.prompts_per_step": 64}))
    titles = " ".join(section["title"] for section in sections(runs, runs.logged))
    texts = [describe_measured(runs), late_report(runs)[0], titles]
    if len(set(scored)) == 1:  # a comparison rejects runs that differ in this setting
        texts.append(methods_of(Results(Comparisons([runs]), "grpo")))
    for text in texts:
        if sample is None:
            assert "random sample" not in text
        else:
            assert sample in text
