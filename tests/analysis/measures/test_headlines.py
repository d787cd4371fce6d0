"""The headline is chosen by meaning, and every other metric is shown or named."""

import random
import re
from pathlib import Path

import pytest

from tests.conftest import Minrl


def compared(minrl: Minrl, folder: Path, metrics: list[str]) -> str:
    draw = random.Random(0)
    rows = [
        ",".join([variant, str(seed), *(f"{level + draw.gauss(0, 1):.2f}" for _ in metrics)])
        for variant, level in (("grpo", 40), ("rloo", 50))
        for seed in range(4)
    ]
    (folder / "t.csv").write_text("\n".join([",".join(["variant", "seed", *metrics]), *rows]))
    done = minrl("compare", str(folder / "t.csv"), "--against", "grpo", "--details")
    assert done.returncode == 0, done.stderr
    return " ".join(done.stdout.split())


@pytest.mark.parametrize(
    ("metrics", "headlines"),
    [
        (["false_negative_rate", "grad_norm", "reward", "test_accuracy"], ["test_accuracy"]),
        (["advantage", "entropy", "grad_norm", "reward", "reward_std"], ["reward/mean"]),
        (["aux_loss", "train_acc", "val/test_score"], ["val/test_score"]),
        (["acc_stderr", "mean_token_accuracy", "pass@1"], ["pass@1"]),
        (["aime_acc", "gsm8k_acc", "length"], ["mean of 2 benchmarks"]),
        (["score"], ["score"]),  # also the name of an endpoint
        (["diversity"], ["diversity"]),
        (["diversity", "grad_norm"], []),
    ],
)
def test_the_finding_is_about_accuracy_then_reward(minrl: Minrl, tmp_path: Path, metrics, headlines) -> None:
    text = compared(minrl, tmp_path, metrics)
    assert re.findall(r"(?:better|higher) than grpo by [\d.]+(?: points)? in (.+?) \(4 seeds\)", text) == headlines
    assert ("--metric" in text) == (not headlines)


@pytest.mark.parametrize("number", [6, 9, 30])
def test_every_metric_is_shown_or_named(minrl: Minrl, tmp_path: Path, number: int) -> None:
    metrics = [f"m{each:02d}" for each in range(number)]
    for others in (metrics, [*metrics, "zz_accuracy"]):
        text = compared(minrl, tmp_path, others)
        assert [name for name in others if name not in text] == []
