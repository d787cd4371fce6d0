"""Every metric and tag of a trial. docs/reference/metrics.md is generated from the texts here.

A metric that could not be measured is missing in its step, never zero. Names have the form section/name[/stat]. None is
a prefix of another, and none has a character that MLflow rejects.
"""

import hashlib
import re
from collections.abc import Mapping
from typing import Any

# What the metrics of each section are measured on.
SECTIONS = {
    "rollout": "All sampled responses of the step, before any filter. Compare variants by these. With "
    "`rollout.score_problems`, KL is estimated from a sample of them. So is entropy, "
    "unless the sampler gives it.",
    "reward": "All sampled responses of the step, before any filter.",
    "group": "All groups of the step. A group has the `rollout.n` responses to one problem.",
    "verify": "All sampled responses of the step.",
    "response_length": "Tokens of all sampled responses, with the EOS token. Replies between turns do not count.",
    "episode": "In multi-turn training: means over all sampled episodes of the step.",
    "val": "Held-out problems, every `evaluation.every` steps. `<set>` is `all`, a set of the task, or "
    "`level_<difficulty>`, which has `average_at_<k>` only.",
    "final": "Held-out problems after training, with more responses than in `val`: `evaluation.final_k`.",
    "averaged": "The same evaluation of the averaged weights (`evaluation.average_power`), with the same names.",
    "base_final": "The same evaluation of the base model, with the same names. Each trial logs it at its last step.",
    "evaluations": "`evaluations/<name>/` comes before the metrics of these three sections for an added benchmark.",
    "batch": "What the step trains on. Metrics of a custom advantage function are here, too.",
    "trained": "Samples that were trained on. Variants select different samples: compare them by `rollout/entropy`.",
    "actor": "The policy's updates in this step. Metrics of a custom loss are here, too.",
    "token_weight": "What the loss did to the tokens. A token's weight is minus the derivative of the loss by its "
    "log-probability, so a positive one makes it more likely. These exist for every built-in and custom loss.",
    "critic": "With `algorithm.baseline=critic` only. G is the return of a token, V the critic's value.",
    "method": "What a custom step function logs.",
    "sync": "Whether the sampler has the same weights as the trainer. The trial stops if they diverge.",
    "timing_s": "Seconds of the step by phase.",
    "perf": "Speed and memory. These differ between two equal trials.",
}

ROLLOUT_ENTROPY = "rollout/entropy"
"""Entropy of the policy in nats: mean over tokens of -sum_v pi(v) log pi(v)."""
ROLLOUT_KL_K1 = "rollout/kl_k1"
"""KL divergence to the base model in nats: mean over tokens of log pi - log ref. It is estimated from the
sampled tokens, so it can be negative, unlike the true value."""
ROLLOUT_KL_K3 = "rollout/kl_k3"
"""The same by another estimator, ref / pi - (log ref - log pi) - 1. Never negative; single tokens can cause spikes."""
ROLLOUT_ENTROPY_ERROR = "rollout/entropy_error"
"""With `rollout.score_problems`: the standard error of `rollout/entropy` as an estimate of that of the whole batch.
It is 0 if all responses were measured, and errs on the high side if the sample has one response of each problem."""
ROLLOUT_KL_K1_ERROR = "rollout/kl_k1_error"
"""The same for `rollout/kl_k1`."""
ROLLOUT_KL_K3_ERROR = "rollout/kl_k3_error"
"""The same for `rollout/kl_k3`."""
REWARD_MEAN = "reward/mean"
"""Mean reward, as `algorithm.reward` defines it, before the KL penalty."""
REWARD_KL_PENALTY = "reward/kl_penalty"
"""Mean of what `algorithm.kl_reward_coef` subtracts from a response's reward. A custom step must call `assign`."""
REWARD_ACCURACY = "reward/accuracy"
"""Share of correct responses, whatever the reward."""
REWARD_SCORE = "reward/score"
"""Mean score, for tasks that return scores."""
REWARD_PART = "reward/score_<part>"
"""Mean of a named part of the score, before its weight."""
REWARD_GUESSED_VERDICTS = "reward/guessed_verdicts"
"""1 if a reward's values do not show which responses are correct, and `task.correct_from` is not set. Else left out."""
GROUP_ALL_CORRECT = "group/all_correct_frac"
"""Share of groups with only correct responses."""
GROUP_ALL_WRONG = "group/all_wrong_frac"
"""Share of groups without a correct response."""
GROUP_MIXED = "group/mixed_frac"
"""Share of groups with both. Methods with a group baseline, such as GRPO, learn from these only."""
GROUP_OTHER_PROBLEMS = "group/other_problems_frac"
"""With a custom step: 0 if the groups are those of the batch that other variants get, and 1 if none is."""
GROUP_VARIED_REWARD = "group/varied/reward"
"""Share of groups whose responses differ in reward. With `rollout.n=1`, the whole step counts as one group."""
GROUP_VARIED_SCORE = "group/varied/score"
"""The same for the score, for tasks that return scores."""
GROUP_VARIED_PART = "group/varied/score_<part>"
"""The same for a named part of the score, among the groups in which at least two responses have it."""
VERIFY_UNPARSABLE = "verify/unparsable_frac"
"""Share of responses in which no answer was found."""
VERIFY_UNCLOSED_THINKING = "verify/unclosed_thinking_frac"
"""Share of responses that never close their thinking part, and so have no answer. Missing if no response thinks."""
VERIFY_TIMEOUT = "verify/timeout_frac"
"""Share of responses whose check ran out of time or memory."""
RESPONSE_LENGTH_MEAN = "response_length/mean"
"""Mean."""
RESPONSE_LENGTH_MAX = "response_length/max"
"""Maximum."""
RESPONSE_LENGTH_CLIP_RATIO = "response_length/clip_ratio"
"""Share of responses that were cut off at `rollout.max_response_length`."""
RESPONSE_LENGTH_CORRECT = "response_length/correct"
"""{} over correct responses."""
RESPONSE_LENGTH_WRONG = "response_length/wrong"
"""{} over all other responses."""

EPISODE_TURNS = "episode/turns"
"""Messages of the model."""
EPISODE_OUT_OF_TURNS = "episode/out_of_turns_frac"
"""Share of episodes that were stopped at `task.max_turns` or `evaluation.max_turns`."""
EPISODE_REPLY_TOKENS = "episode/reply_tokens"
"""Tokens after the prompt that the model read, and did not sample."""
EPISODE_TOOL_CALLS = "episode/tool_calls"
"""Calls of tools, including those with one of the following errors."""
EPISODE_MALFORMED_CALLS = "episode/malformed_calls"
"""Calls that cannot be read, name an unknown tool, or have wrong arguments."""
EPISODE_REJECTED_CALLS = "episode/rejected_calls"
"""Calls for which the tool raised `minrl.ToolError`."""
EPISODE_TOOL_CRASHES = "episode/tool_crashes"
"""Calls for which the tool raised another error (`task.tool_errors=reply`)."""
EPISODE_TOOL_TIMEOUTS = "episode/tool_timeouts"
"""Calls that took longer than `task.tool_timeout_s`."""

SYNC_LOGPROB_DIFF_MEAN = "sync/logprob_diff/mean"
"""Mean over tokens of |log pi_sampler - log pi_trainer| before any update, in nats."""
SYNC_LOGPROB_DIFF_MAX = "sync/logprob_diff/max"
"""Its maximum."""

BATCH_KEPT = "batch/kept_frac"
"""Share of responses that take part in updates."""
BATCH_ADVANTAGE_MAX = "batch/advantage/max"
"""Largest advantage of a response, or of a token with a critic."""
BATCH_ADVANTAGE_MIN = "batch/advantage/min"
"""Smallest advantage."""
BATCH_EMPTY_UPDATES = "batch/empty_updates"
"""Mini-batches in which all samples were rejected, so that there was no update."""
BATCH_FURTHER_PROMPTS = "batch/further_prompts"
"""Problems that were sampled to replace rejected groups (`algorithm.rejected=resample`)."""
BATCH_UNFILLED = "batch/unfilled_frac"
"""Share of groups that were rejected and not replaced (`algorithm.rejected=resample`)."""
BATCH_OTHER_PROBLEMS = "batch/other_problems_frac"
"""With a custom step: share of trained responses to another problem or prompt than other variants get in this step."""
BATCH_EXTRA_RESPONSES = "batch/extra_responses"
"""With a custom step: sampled responses beyond `rollout.prompts_per_step` times `rollout.n`; negative for fewer."""
BATCH_EXTRA_UPDATES = "batch/extra_updates"
"""With a custom step: mini-batches beyond `trainer.updates_per_step`; negative for fewer."""
METHOD_METRIC = "method/<name>"
"""Mean of the values that the function has given to `step.log` under this name."""
# Without KL loss and entropy bonus, samples with zero advantage have no gradient and skip the passes of an update. For
# them, the entropy and KL below are those before the step's first update.
ACTOR_PG_LOSS = "actor/pg_loss"
"""Policy-gradient loss; mean over updates."""
TRAINED_ENTROPY = "trained/entropy"
"""Entropy in nats, aggregated like the loss."""
ACTOR_KL_LOSS = "actor/kl_loss"
"""KL divergence to the reference by `algorithm.kl_loss_type`, aggregated like the loss and before its weight."""
ACTOR_PPO_KL = "actor/ppo_kl"
"""How far the updates moved the policy: mean over tokens of log pi_old - log pi, in nats."""
ACTOR_RATIO_MAX = "actor/ratio/max"
"""Largest importance ratio pi / pi_old of a token."""
ACTOR_RATIO_MIN = "actor/ratio/min"
"""Smallest importance ratio."""
ACTOR_PG_CLIPFRAC = "actor/pg_clipfrac"
"""Share of tokens whose ratio was clipped, so that they have no gradient."""
ACTOR_TIS_CLIPFRAC = "actor/tis_clipfrac"
"""Share of tokens whose correction for the sampler was limited by `algorithm.tis_clip`."""
ACTOR_GRAD_NORM = "actor/grad_norm"
"""Norm of the gradient before clipping; mean over updates."""
ACTOR_LR = "actor/lr"
"""Learning rate; mean over updates."""
ACTOR_DPO_LOSS = "actor/dpo_loss"
"""DPO: mean over pairs of -log sigmoid(margin). The margin is `dpo_beta` times the difference in log(pi / ref)."""
ACTOR_DPO_ACCURACY = "actor/dpo_accuracy"
"""DPO: share of pairs with a positive margin before the update; a margin of 0 counts half."""
ACTOR_DPO_MARGIN = "actor/dpo_margin"
"""DPO: mean margin before the update."""

WEIGHT_FOR_RIGHT = "token_weight/for_right"
"""Sum of the positive weights of the tokens of correct responses; mean over mini-batches."""
WEIGHT_AGAINST_RIGHT = "token_weight/against_right"
"""Size of the sum of their negative weights, which make them less likely."""
WEIGHT_FOR_WRONG = "token_weight/for_wrong"
"""Sum of the positive weights of the tokens of all other responses; mean over mini-batches."""
WEIGHT_AGAINST_WRONG = "token_weight/against_wrong"
"""Size of the sum of their negative weights."""
WEIGHT_NONE = "token_weight/no_gradient"
"""Share of all tokens that have no weight besides that of the KL loss: dropped, clipped, or without an advantage."""
WEIGHT_BLOCKED = "token_weight/blocked"
"""The same share among the tokens that have an advantage. This is the share that any loss has clipped or masked."""
WEIGHT_LONG_TO_SHORT = "token_weight/long_to_short"
"""A token's weight per unit of advantage in the longer half of the responses, divided by that in the shorter half."""
WEIGHT_SUMS = (WEIGHT_FOR_RIGHT, WEIGHT_AGAINST_RIGHT, WEIGHT_FOR_WRONG, WEIGHT_AGAINST_WRONG)

CRITIC_EXPLAINED_VARIANCE = "critic/explained_variance"
"""1 - var(G - V) / var(G) over all sampled tokens before any update; 1 is a perfect critic."""
CRITIC_VALUE_LOSS = "critic/value_loss"
"""Mean over trained tokens of (V - G)^2 / 2, or of the clipped error if that is larger."""
CRITIC_CLIPFRAC = "critic/clipfrac"
"""Share of trained tokens whose value moved by more than `value_clip`, so that the clipped error counts."""
CRITIC_GRAD_NORM = "critic/grad_norm"
"""Norm of the gradient before clipping; mean over updates."""
CRITIC_LR = "critic/lr"
"""Learning rate; mean over updates."""

# Held-out evaluation: val/<set>/<name>. Sets are "all", the task's own, and "level_<difficulty>" (average_at_k only).
VAL_ALL = "all"
LEVEL = "level_"
SCORE = "score"
PART = f"{SCORE}_"  # followed by the name of a part of the score, in metrics and recorded samples
BY_TASK = "task"  # as `task.correct_by`: the task's answer checker decides
PROBLEMS = "problems"
GUESSED_VERDICTS = "guessed_verdicts"
UNCLOSED_THINKING = "unclosed_thinking_frac"
GREEDY_ACCURACY = "greedy_accuracy"
GREEDY_SCORE = "greedy_score"
CUT_OFF = "cut_off_frac"
UNPARSABLE = "unparsable_frac"
LEFT_OUT = "left_out"
HELDOUT = {  # val/<set>/<name>
    "average_at_<k>": "Accuracy: share of correct responses among `evaluation.k` for each problem.",
    "pass_at_<j>": "Share of problems with a correct response among j, for j = 2, 4, 8, ... and `evaluation.k`.",
    "entropy": "As `rollout/entropy`, on the problems that `evaluation.score_problems` selects. Left out if "
    "evaluations sample in another way than training.",
    "kl_k3": "As `rollout/kl_k3`, on the same problems.",
    UNCLOSED_THINKING: "As `verify/unclosed_thinking_frac`.",
    "episode/<name>": "As `episode/<name>`, for the set `all`.",
    SCORE: "Mean score, for tasks that return scores.",
    "score_<part>": "Mean of a named part of the score, before its weight.",
    GUESSED_VERDICTS: "As `reward/guessed_verdicts`.",
}
FINAL = {  # final/<set>/<name>
    "average_at_<k>": "Accuracy: share of correct responses among k for each problem.",
    "pass_at_<j>": "Share of problems with a correct response among j, for j = 2, 4, 8, ... and k.",
    SCORE: "Mean score, for tasks that return scores.",
    "score_<part>": "Mean of a named part of the score, before its weight.",
    GUESSED_VERDICTS: "As `reward/guessed_verdicts`.",
    GREEDY_ACCURACY: "Share of problems whose greedy response is correct (`evaluation.greedy`). A trial with averaged "
    "weights logs it under `averaged/`, and not under `final/`.",
    GREEDY_SCORE: "Mean score of the greedy responses, for tasks that return scores.",
    CUT_OFF: "Share of the sampled responses that were cut off at the length limit.",
    UNPARSABLE: "Share of the sampled responses in which the grader found no answer.",
    PROBLEMS: "Number of problems, for the set `all`.",
    LEFT_OUT: "Questions that an added benchmark leaves out, because a trial trains on them. For the set `all`.",
}
AVERAGE_POWER = "averaged/all/power"
"""The `evaluation.average_power` with which the weights were averaged."""
EVALUATIONS = "evaluations"  # followed by /<name>/: the metrics and the folder of a named evaluation
PLANNED_SECTIONS = ("final/", "averaged/", "base_final/")  # those of the planned final evaluation
AFTER_TRAINING = (*PLANNED_SECTIONS, f"{EVALUATIONS}/")
FINAL_FOLDERS = ("final", "averaged")  # in a trial's folder: which problems the final evaluation solved
RESPONSES_FOLDER = "responses"  # next to these: some responses of that evaluation
PLANNED_EVALUATION = "final"  # its name among those that a sweep adds
BASE_WEIGHTS = "base"  # in the column `weights` of these responses


LATE_SHARE = 0.25  # "late" means the last quarter of the steps, as in all statements about the paper's claims

TIMING = "timing_s"
PHASES = {  # timing_s/<phase>
    "sample": "Sampling responses, and copying new weights to the sampler.",
    "tools": "Tool calls, replies and `start_episode`, for tasks that have them.",
    "verify": "Checking answers, without the time in which a GPU scores responses meanwhile.",
    "score": "Log-probabilities of the policy and the base model before any update.",
    "update": "Optimizer updates, and waiting for the average of the weights.",
    "method": "The rest of the step, such as advantages and a custom step function's own code.",
    "evaluate": "Held-out evaluation.",
    "final": "Final evaluation, of the last and the averaged weights together.",
    "step": "The whole step, without evaluation and checkpoints.",
}
PERF_TOKENS_PER_S = "perf/tokens_per_s"
"""Sampled response tokens per second of the step."""
PERF_GENERATED_TOKENS = "perf/generated_tokens"
"""Sampled response tokens since the start of training."""
PERF_TRAINED_TOKENS = "perf/trained_tokens"
"""Response tokens in backward passes since the start of training."""
PERF_WALL_TIME = "perf/wall_time_s"
"""Seconds of training steps since the start, without evaluation. Continues after a resume."""
PERF_PEAK_MEMORY = "perf/peak_memory_gib"
"""Most memory since the trial began: of the process on a CPU, of the device on a GPU."""

# Metrics of time and machine. All others are equal for two equal trials.
MACHINE_SECTIONS = (f"{TIMING}/", PERF_TOKENS_PER_S, PERF_WALL_TIME, PERF_PEAK_MEMORY)

# MLflow has a parent run per sweep and a child run per trial.
EXPERIMENT = "minrl"  # unless MLFLOW_EXPERIMENT_NAME is set
TAG_EXPERIMENT = (
    "minrl.experiment"  # the experiment's name: on a sweep's run, and on the experiment so that it is found
)
USED_EXPERIMENTS_FILTER = f"tags.`{TAG_EXPERIMENT}` != ''"
TAG_SWEEP_ID = "minrl.sweep_id"
TAG_USER = "mlflow.user"
TAG_FILE_TAGS = "minrl.file_tags"  # JSON object: the tags that came from the sweep file
TAG_PAGE_VERSION = "minrl.page"  # checksum of what the run's page was last made from
TAG_VERDICT, TAG_NOTES = "minrl.verdict", "minrl.notes"  # of a sweep
SCORE_PERCENT = "held-out accuracy"  # only in MLflow: `minrl.core.run_score`, in percent
MEAN_SCORE_RESULT = "held-out score"  # the same for runs whose result is their mean score, in the reward's unit
TAG_KIND = "minrl.kind"  # "sweep" or "trial"
TAG_SWEEP = "minrl.sweep"
TAG_VARIANT = "minrl.variant"
TAG_SEED = "minrl.seed"
TAG_TRIAL_ID = "minrl.trial_id"
TAG_SCALE = "minrl.scale"
TAG_AXES = "minrl.axes"  # JSON object: the values of the sweep's axes for this trial
TAG_MODEL = "minrl.model"  # readable (config.run_names): "Qwen2.5-Math-7B"
PARAM_BASE_WEIGHTS = "model.base_weights"  # hash of a trained base model, which depends on the processor
PARAM_CONTENTS = "model.contents"  # hash of a given model, because different models can have the same name
TAG_TASK = "minrl.task"  # readable: "math (math500)"
TAG_HELDOUT = "minrl.heldout"  # number of held-out problems in evaluations, once it is known
TAG_OF = "minrl.of"  # of a sweep: models, tasks and held-out problems of its trials, readable
TAG_NOTE = "mlflow.note.content"  # the run's description in MLflow's interface
TAG_NOTED = "minrl.noted"  # checksum of the description that minrl wrote, to recognise a user's
TAG_OWN_NOTE = "mlflow.note.minrl"  # a copy of that description; MLflow's pages hide tags with this prefix
TAG_STATE = "minrl.state"  # a value of `records.directory.LifecycleState`
ENDED_EARLY = ("diverged", "stopped")
ENDED = ("done", *ENDED_EARLY)  # the states of trials that do not continue
TAG_FINISH_REASON = "minrl.finish_reason"
TAG_GIT_COMMIT = "mlflow.source.git.commit"  # of the user's repository; without one, of minrl
TAG_MINRL_COMMIT = "minrl.git_commit"  # empty if it is unknown; earlier releases have it in `TAG_GIT_COMMIT`
TAG_GIT_DIRTY = "minrl.git_dirty"  # "true" or "false"
TAG_CODE_HASH = "minrl.code_hash"
TAG_HARDWARE = "minrl.hardware"
TAG_ORIGIN = "minrl.origin"  # the digest of origin.json
TAG_REEVALUATION = "minrl.reevaluation"  # up to 0.8: the arguments of `minrl reevaluate`, as JSON
TAG_EVALUATIONS = "minrl.evaluations"  # JSON object: the settings of the trial's named evaluations
TAG_SYSTEM_TEXT = "minrl.system_text"  # what the model's chat template adds to each prompt by itself
TAG_DETERMINISTIC = (
    "minrl.deterministic"  # "held", "did not hold: <what>" or "not checked" (trainer.trial.determinism_check)
)
TAG_DIED = "minrl.died"  # how often the trial's process died without reporting an error, and another resumed it
TAG_SUPERSEDED = "minrl.superseded"  # "true" on a run whose trial has a newer run
TAG_RECORD = "minrl.record"  # the trial directory that the run copies; a restarted trial has a new one
TAG_PLANNED = "minrl.planned"  # "false" on a run that the edited sweep file no longer includes
TAG_PARENT = "mlflow.parentRunId"
TAG_POINT = "variant"  # groups charts: the variant with its axis values, under a readable name
TAG_VIEW = "mlflow.sharedViewState."  # on the experiment, followed by a sweep's name: that sweep's view in MLflow


_SYSTEM_METRIC = re.compile(
    r"system/(cpu|system|trial|gpu_\d+)_(memory_usage_megabytes|utilization_percentage|power_usage_watts)"
)
_REFUSED = re.compile(r"[^A-Za-z0-9_. -]")
_LONGEST = 100  # characters of a set's name; MLflow allows 250 for a whole key


def val_key(split_set: str, name: str) -> str:
    """The key ``val/<set>/<name>`` of a held-out metric, e.g. ``val_key("all", average_at(4))``.

    Tasks choose the names of sets and difficulties. If MLflow would reject one, it is changed and gets a hash, so that
    it stays unique.
    """
    return f"val/{mlflow_safe_name(split_set)}/{name}"


def final_key(split_set: str, name: str) -> str:
    """The key ``final/<set>/<name>`` of a metric of the evaluation after training."""
    return f"final/{mlflow_safe_name(split_set)}/{name}"


def averaged_key(split_set: str, name: str) -> str:
    """The key ``averaged/<set>/<name>`` of a metric of the averaged weights."""
    return f"averaged/{mlflow_safe_name(split_set)}/{name}"


def base_final_key(split_set: str, name: str) -> str:
    """The key ``base_final/<set>/<name>`` of a metric of the base model."""
    return f"base_final/{mlflow_safe_name(split_set)}/{name}"


def to_base_final_key(key: str) -> str:
    """The base model's metric that corresponds to this metric of the final evaluation, or of a named one."""
    name, key = split_evaluation_key(key)
    return evaluation_key(name, f"base_final/{key.partition('/')[2]}")


def evaluation_key(name: str | None, key: str) -> str:
    """A metric or a folder of the final evaluation, in the evaluation `name`. None is the planned one."""
    return f"{EVALUATIONS}/{name}/{key}" if name else key


def split_evaluation_key(key: str) -> tuple[str | None, str]:
    """The arguments of `evaluation_key` that give this key."""
    match = re.fullmatch(rf"{EVALUATIONS}/([^/]+)/((?:final|averaged|base_final|{RESPONSES_FOLDER})(?:/.+)?)", key)
    return (match[1], match[2]) if match else (None, key)


def mlflow_safe_name(name: str) -> str:
    """The name as part of a key that MLflow accepts: unchanged if possible, else changed but unique."""
    return name if _is_valid_in_mlflow(name) else _sanitize_with_hash(name)


def task_set_name(name: str) -> str:
    """The name under which a task's held-out set appears in metric keys.

    ``all`` and ``level_<difficulty>`` are renamed, because these names have a fixed meaning.
    """
    return _sanitize_with_hash(f"set_{name}") if name == VAL_ALL or name.startswith(LEVEL) else name


def level_set_name(difficulty: str) -> str:
    """The set name under which the problems of one difficulty appear in metric keys."""
    return f"{LEVEL}{difficulty}"


def _is_valid_in_mlflow(name: str) -> bool:
    return name not in ("", ".", "..") and len(name) <= _LONGEST and not _REFUSED.search(name)


def _sanitize_with_hash(name: str) -> str:
    return f"{_REFUSED.sub('_', name)[:_LONGEST]}-{hashlib.sha256(name.encode()).hexdigest()[:8]}"


def score_part_name(part: str) -> str:
    """The name for the mean of a part of the score, e.g. ``score_judge``."""
    return f"{PART}{mlflow_safe_name(part)}"


def extract_score_parts(sample: Mapping[Any, Any]) -> dict[str, float]:
    """The parts of a recorded sample's score, by name. Missing ones (None or NaN) are left out."""
    parts = {name.removeprefix(PART): value for name, value in sample.items() if str(name).startswith(PART)}
    return {name: value for name, value in parts.items() if value is not None and value == value}


def group_varied_key(name: str) -> str:
    """The key for the share of groups in which ``reward``, ``score`` or ``score_<part>`` varies."""
    return f"group/varied/{name}"


def reward_key(name: str) -> str:
    return f"reward/{name}"


AVERAGE_AT = "average_at_"  # followed by k


def average_at(k: int) -> str:
    """The key for the share of correct responses over k samples per problem."""
    return f"{AVERAGE_AT}{k}"


def pass_at(k: int) -> str:
    """The key for the share of problems with a correct response among k (unbiased if there were more samples)."""
    return f"pass_at_{k}"


def pass_at_k_values(k: int) -> list[int]:
    """The values of k for which an evaluation of k samples per problem logs `pass_at`: 2, 4, 8, ... and k."""
    return sorted({k, *(2**power for power in range(1, k.bit_length()))})


def actor_key(name: str) -> str:
    """The key of a custom loss's metric."""
    return f"actor/{mlflow_safe_name(name)}"


def batch_key(name: str) -> str:
    """The key of a custom advantage function's metric."""
    return f"batch/{mlflow_safe_name(name)}"


def method_key(name: str) -> str:
    """The key of a custom step function's metric."""
    return f"method/{mlflow_safe_name(name)}"


def timing_key(phase: str) -> str:
    return f"{TIMING}/{phase}"


def is_page_metric(key: str) -> bool:
    """Whether minrl adds this metric to a run only for MLflow's pages."""
    return key.partition("/")[0] in (SCORE_PERCENT, MEAN_SCORE_RESULT) or _SYSTEM_METRIC.fullmatch(key) is not None


def is_reserved_tag(key: str) -> bool:
    """Whether MLflow or minrl sets this tag, and not a user."""
    return key == TAG_POINT or key.startswith(("minrl.", "mlflow."))


def is_machine_metric(key: str) -> bool:
    """Whether a metric measures time or the machine, and so differs between two equal trials."""
    return key.startswith(MACHINE_SECTIONS)


SINGLE = "single"  # the sweep name of all trials of `minrl train`
