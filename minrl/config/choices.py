"""Settings with a fixed list of values. docs/reference/settings.md is generated from the text below each value.

A member's name equals its value, because Hydra reads the name and files contain the value.
"""

from enum import StrEnum

# Metadata of settings that change how a trial runs, not what it learns. If only such settings change, the trial
# resumes.
OPERATIONAL = {"operational": True}
OPTIMIZERS = ("adamw", "sgd", "muon")  # any other value of `optim.optimizer` names a custom function


class Reward(StrEnum):
    """The reward of each verdict."""

    pm1 = "pm1"
    """1 / -1, as in A Minimalist Approach to LLM Reasoning"""
    zero_one = "zero_one"
    """1 / 0, as in its released code, TRL and verl"""
    weighted = "weighted"
    """`positive_weight` / -1"""
    score = "score"
    """the score that the task returns"""


class Rejected(StrEnum):
    """What happens to rejected samples."""

    drop = "drop"
    """leave them out"""
    zero_advantage = "zero_advantage"
    """keep them with advantage 0, so that loss aggregation, KL loss and entropy bonus include them"""
    resample = "resample"
    """sample other problems instead of rejected groups (DAPO's dynamic sampling)"""


class ToolErrors(StrEnum):
    """What happens if a tool crashes."""

    stop = "stop"
    """the trial ends, and names the line"""
    reply = "reply"
    """the model reads the error, as in TRL; minrl counts it and warns"""


class Objective(StrEnum):
    """The loss."""

    surrogate = "surrogate"
    """policy gradient"""
    dpo = "dpo"
    """DPO on pairs of a correct and a wrong response from the same group"""


class Baseline(StrEnum):
    """What is subtracted from a reward."""

    none = "none"
    """nothing"""
    group_mean = "group_mean"
    """the group's mean"""
    leave_one_out = "leave_one_out"
    """the mean of the group's other responses"""
    batch_mean = "batch_mean"
    """the mean of the step's samples that are not rejected"""
    critic = "critic"
    """the value that a critic predicts for each token (PPO)"""


class Normalize(StrEnum):
    """What divides an advantage."""

    none = "none"
    """nothing"""
    group_std = "group_std"
    """the standard deviation of the group's rewards"""
    group_mean = "group_mean"
    """the mean of the group's rewards (MaxRL)"""
    batch_std = "batch_std"
    """the standard deviation of the step's advantages"""
    reward_std = "reward_std"
    """the standard deviation of the step's rewards (Lite PPO)"""
    whiten = "whiten"
    """subtract the mean over the step's tokens, then divide by their standard deviation (PPO, REINFORCE++)"""


class Sign(StrEnum):
    """Which samples are trained on."""

    both = "both"
    """all"""
    positive = "positive"
    """correct ones (RAFT)"""
    negative = "negative"
    """wrong ones (NSR)"""


class Ratio(StrEnum):
    """The importance ratio."""

    none = "none"
    """none: the loss is -A log pi"""
    token = "token"
    """one for each token (PPO, GRPO)"""
    sequence = "sequence"
    """one for each response (GSPO)"""


class LossAggMode(StrEnum):
    """How the losses of tokens become one number."""

    token_mean = "token_mean"
    """mean over all tokens (DAPO)"""
    seq_mean_token_mean = "seq_mean_token_mean"
    """mean over a response's tokens, then over responses (GRPO)"""
    seq_mean_token_sum = "seq_mean_token_sum"
    """sum over a response's tokens, then mean over responses"""
    constant = "constant"
    """sum over a response's tokens, divided by `rollout.max_response_length`, then mean over responses (Dr. GRPO)"""


class Denominator(StrEnum):
    """Which samples the loss aggregation counts."""

    kept = "kept"
    """those trained on"""
    all = "all"
    """all of the mini-batch, rejected ones included"""


class KlLossType(StrEnum):
    """Schulman's estimators of KL(policy || base model) on sampled tokens."""

    k1 = "k1"
    """log pi - log ref; has no gradient on average, so it needs `kl_loss_coef=0`"""
    k2 = "k2"
    """(log ref - log pi)^2 / 2"""
    k3 = "k3"
    """ref / pi - (log ref - log pi) - 1"""
    k3_bounded = "k3_bounded"
    """k3, but at most 10 for each token (verl, Minimal-RL)"""
    k3_ratio = "k3_ratio"
    """k3 times the token's ratio, which makes its gradient that of the KL (DeepSeek-V3.2, TRL 1.20)"""


class Schedule(StrEnum):
    """How the learning rate changes after the warm-up."""

    constant = "constant"
    """stays the same"""
    linear = "linear"
    """falls in a straight line"""
    cosine = "cosine"
    """falls along half a cosine"""


class Architecture(StrEnum):
    """The families a toy base model can be built in."""

    qwen2 = "qwen2"
    """Qwen2"""
    llama = "llama"
    """Llama"""


class GeneratorBackend(StrEnum):
    """The sampler."""

    transformers = "transformers"
    """`generate` of transformers"""
    native = "native"
    """built in, for Llama, Qwen2 and Qwen3 models; other models use transformers"""
    vllm = "vllm"
    """vLLM, which needs a GPU"""


class EngineBackend(StrEnum):
    """The training engine."""

    torch = "torch"
    """PyTorch in one process"""
    deepspeed = "deepspeed"
    """DeepSpeed, in one or more processes"""


class Offload(StrEnum):
    """What DeepSpeed keeps in the host's memory."""

    none = "none"
    """nothing"""
    optimizer = "optimizer"
    """the optimizer state"""
    all = "all"
    """also the weights; needs `zero_stage=3`"""


class Dtype(StrEnum):
    """Precision. bfloat16 is autocast over float32 weights with PyTorch, and has float32 masters with DeepSpeed."""

    auto = "auto"
    """float32 on a CPU, bfloat16 on a GPU"""
    float32 = "float32"
    """single precision"""
    bfloat16 = "bfloat16"
    """mixed precision"""


class Attention(StrEnum):
    """The attention kernel."""

    auto = "auto"
    """the first that suits the model and the machine: flash-attn, shared prompts, PyTorch's `varlen_attn`, padding"""
    sdpa = "sdpa"
    """PyTorch's `scaled_dot_product_attention`, with shared prompts or padding"""
    flash = "flash"
    """flash-attn"""
