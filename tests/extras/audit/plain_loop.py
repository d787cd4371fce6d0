"""A plain PyTorch loop for GRPO and its relatives, which shares no code with minrl. Each option changes one part.

python plain_loop.py [JSON of options]
"""

import copy
import json
import os
import sys
from contextlib import nullcontext
from dataclasses import dataclass

import minrl_probe as probe
import torch
from torch.utils.checkpoint import checkpoint
from transformers import AutoTokenizer, Cache, LlamaForCausalLM


@dataclass
class Options:
    """The defaults are minrl's preset grpo. fault: a mistake that no setting of minrl has."""

    prompts: int = 8
    group: int = 4
    length: int = 10
    temperature: float = 1.0
    updates: int = 2
    micro: int = 1
    micro_sizes: list[int] | None = None
    right: float = 1.0
    wrong: float = 0.0
    length_penalty: float = 0.0
    baseline: str = "mean"
    std: str = "group"
    epsilon: float = 1e-6
    keep: str = "all"
    zeroed: str = ""  # the terms that are zero in zero-variance groups, which still count in the average
    ratio: str = "token"
    old: str = "sampler"
    low: float = 0.2
    high: float = 0.2
    dual: float | None = None
    average: str = "response"
    kl: float = 0.001
    kl_form: str = "k3"
    kl_to: str = "reference"
    kl_average: str = ""
    kl_reward: float = 0.0
    kl_reward_mean: bool = False
    entropy: float = 0.0
    entropy_average: str = ""
    scale: float = 1.0
    policy_scale: float = 1.0
    sampler: str = "policy"
    scores_at_sampling: bool = False  # the old log-probabilities come from the policy of that time
    frozen: str = ""  # this and the next two are parts of names of parameters
    no_gradient: str = ""
    not_optimized: str = ""
    maximize: bool = False
    grades_again: bool = False
    drops_last_input: bool = False
    lora: bool = False
    dtype: str = "float32"
    seed: int = 0
    fault: str = ""


def generate(model, tokenizer, prompts, options):
    inputs = tokenizer([prompt for prompt in prompts for _ in range(options.group)], padding=True, return_tensors="pt")
    ids = model.generate(
        **inputs, do_sample=True, top_k=0, temperature=options.temperature, max_new_tokens=options.length
    )
    return inputs, ids


def generate_batches(model, tokenizer, prompts, options):
    sampler = copy.deepcopy(model) if "copy" in options.sampler else model
    if options.sampler == "hidden copy":  # the probe does not see it, like a sampler in another process
        sampler.config.minrl_probe = False
    queue = []
    for step, start in enumerate(range(0, len(prompts), options.prompts)):
        weights = model.state_dict()
        if options.sampler == "copy" or (options.sampler == "copy of every other step" and step % 2 == 0):
            sampler.load_state_dict(weights)
        if options.sampler == "copy with an old MLP":
            sampler.load_state_dict({name: weights[name] for name in weights if "mlp" not in name}, strict=False)
        with model.disable_adapter() if options.sampler == "without adapter" else nullcontext():
            inputs, ids = generate(sampler, tokenizer, prompts[start : start + options.prompts], options)
        queue.append((inputs, ids, copy.deepcopy(model) if options.scores_at_sampling else model))
        if options.sampler != "one batch ahead" or step > 0:
            yield queue.pop(0)


def grade(inputs, ids, tokenizer, options):
    start = inputs.input_ids.shape[1]
    is_end = ids[:, start:] == tokenizer.eos_token_id
    is_response = is_end.cumsum(1) - is_end.long() == 0
    texts = tokenizer.batch_decode(ids, skip_special_tokens=True)
    rewards = torch.tensor([probe.reward(text, right=options.right, wrong=options.wrong) for text in texts])
    rewards -= options.length_penalty * is_response.sum(1)
    mask = is_response.float()
    if options.fault == "no EOS token":
        mask = mask * ~is_end
    if options.fault == "padding is trained":
        mask = torch.ones_like(mask)
    if options.fault == "cut-off masked":
        mask = mask * is_end.any(1, keepdim=True)
    if options.fault == "cut-off hidden":  # from the attention, too
        mask = mask * is_end.any(1, keepdim=True)
        is_response = mask.bool()
    if options.fault == "only three tokens":
        mask[:, 3:] = 0
    return torch.cat([inputs.attention_mask, is_response.long()], 1), mask, rewards


def scores(model, ids, attention, length, options):
    """The log-probability and the entropy of each token of the responses."""
    positions = (attention.cumsum(1) - 1).clamp(min=0)
    if options.fault == "no attention mask":
        attention = positions = None
    if options.drops_last_input:  # no logits are needed after the last token
        logits = model(ids[:, :-1], attention[:, :-1], positions[:, :-1]).logits[:, -length:]
    else:
        logits = model(input_ids=ids, attention_mask=attention, position_ids=positions).logits
        logits = logits[:, -length:] if options.fault == "no shift" else logits[:, -length - 1 : -1]
    if options.fault != "no temperature":
        logits = logits / options.temperature
    logprobs = logits.log_softmax(-1)
    return logprobs.gather(-1, ids[:, -length:, None])[..., 0], -(logprobs.exp() * logprobs).sum(-1)


def advantages_of(rewards, options):
    groups = rewards.view(-1, options.group)
    if options.fault == "groups across prompts":
        groups = rewards.view(options.group, -1).T
    baselines = {
        "none": 0.0,
        "mean": groups.mean(1, keepdim=True),
        "others": (groups.sum(1, keepdim=True) - groups) / (options.group - 1),
        "batch": groups.mean(),
        "median": groups.median(1, keepdim=True).values,
    }
    spreads = {
        "none": 1.0,
        "group": groups.std(1, keepdim=True) + options.epsilon,
        "biased": groups.std(1, keepdim=True, correction=0) + options.epsilon,
        "batch": groups.std() + options.epsilon,
    }
    advantages = ((groups - baselines[options.baseline]) / spreads[options.std]).flatten()
    if options.fault in ("advantages in another order", "groups across prompts"):
        advantages = advantages.view(-1, options.group).T.flatten()
    return advantages


def is_kept(rewards, rule, options):
    correct = (rewards.view(-1, options.group) == options.right).sum(1).repeat_interleave(options.group)
    rules = {
        "all": correct >= 0,
        "correct": rewards == options.right,
        "mixed": (correct > 0) & (correct < options.group),
        "solved": correct > 0,
    }
    return rules[rule]


def objective(logprobs, entropy, old, reference, advantages, mask, options):
    policies = {"sampler": old, "reference": reference}
    log_ratio = logprobs - policies[options.old]
    if options.ratio == "sequence":
        log_ratio = ((log_ratio * mask).sum(1, keepdim=True) / mask.sum(1, keepdim=True)).expand_as(mask)
    ratio = log_ratio.exp()
    clipped = ratio.clamp(1 - options.low, 1 + options.high)
    gain = torch.minimum(ratio * advantages, clipped * advantages)
    if options.dual is not None:
        gain = torch.where(advantages < 0, torch.maximum(gain, options.dual * advantages), gain)
    if options.ratio == "none":
        gain = logprobs * advantages
    if options.ratio == "weight":
        gain = clipped.detach() * logprobs * advantages
    if options.fault == "no minimum":
        gain = clipped * advantages
    if options.fault == "discount":
        gain = gain * 0.9 ** torch.arange(gain.shape[1])
    if options.fault == "soft clip":
        gain = 4 * torch.sigmoid(ratio - 1) * advantages
    gap = policies[options.kl_to] - logprobs
    k3 = gap.exp() - gap - 1
    forms = {"k3": k3, "k2": gap**2 / 2, "k3_ratio": k3 * ratio}
    return {
        "policy": options.policy_scale * gain,
        "kl": -options.kl * forms[options.kl_form],
        "entropy": options.entropy * entropy,
    }


def averaged(values, mask, whole_mask, average, options):
    """A micro-batch's share of the update's average."""
    sums, lengths = (values * mask).sum(1), mask.sum(1)
    averages = {
        "response": (sums / lengths.clamp(min=1)).sum() / len(whole_mask),
        "tokens": sums.sum() / whole_mask.sum(),
        "micro": sums.sum() / lengths.sum().clamp(min=1) / options.micro,
        "micro by rows": sums.sum() / lengths.sum().clamp(min=1) * len(mask) / len(whole_mask),
        "constant": sums.sum() / len(whole_mask) / options.length,
        "longer": (sums / (lengths + 20)).sum() / len(whole_mask),
        "root": (sums / lengths.sqrt()).sum() / len(whole_mask),
    }
    return averages[average] * (options.micro if options.fault == "not divided by micro-batches" else 1)


def load(options):
    return LlamaForCausalLM.from_pretrained(probe.MODEL).to(getattr(torch, options.dtype))


def cut_gradients(model, options):
    for name, weight in model.named_parameters():
        if options.frozen and options.frozen in name:
            weight.requires_grad_(False)
        if options.no_gradient and options.no_gradient in name and weight.requires_grad:
            weight.register_hook(torch.zeros_like)
    if options.fault == "reentrant checkpoint":
        layer = model.model.layers[0]
        forward = layer.forward

        def checkpointed(states, **named):
            if torch.is_grad_enabled():
                # The name of the cache's argument depends on the release of transformers.
                named = {name: value for name, value in named.items() if not isinstance(value, Cache)}
            return checkpoint(lambda states: forward(states, **named), states, use_reentrant=True)

        layer.forward = checkpointed
    if options.fault == "detached input of the MLP":
        model.model.layers[0].post_attention_layernorm.register_forward_pre_hook(lambda _, inputs: inputs[0].detach())


def train(options):
    rank, ranks = int(os.environ.get("RANK", "0")), int(os.environ.get("WORLD_SIZE", "1"))
    torch.manual_seed(options.seed + rank)
    tokenizer, model, reference_model = AutoTokenizer.from_pretrained(probe.MODEL), load(options), load(options)
    if options.lora:
        import peft

        model = peft.get_peft_model(model, peft.LoraConfig(r=4, target_modules=["q_proj", "v_proj"]))
    cut_gradients(model, options)
    trained = model
    if ranks > 1:
        torch.distributed.init_process_group("gloo")
        trained = torch.nn.parallel.DistributedDataParallel(model)
    weights = [weight for name, weight in model.named_parameters() if (options.not_optimized or "?") not in name]
    optimizer = torch.optim.AdamW(weights, lr=1e-6, maximize=options.maximize)
    for inputs, ids, old_model in generate_batches(model, tokenizer, probe.prompts()[rank::ranks], options):
        attention, mask, rewards = grade(inputs, ids, tokenizer, options)
        with torch.no_grad():
            old, reference = (
                scores(it, ids, attention, mask.shape[1], options)[0] for it in (old_model, reference_model)
            )
        penalties = ((old - reference) * mask).sum(1) / (mask.sum(1) if options.kl_reward_mean else 1)
        advantages = advantages_of(rewards - options.kl_reward * penalties, options)[:, None]
        for rows in is_kept(rewards, options.keep, options).nonzero()[:, 0].chunk(options.updates):
            if options.grades_again and rows[0] > 0:
                for text in tokenizer.batch_decode(ids, skip_special_tokens=True):
                    probe.reward(text)
            for part in rows.split(options.micro_sizes) if options.micro_sizes else rows.chunk(options.micro):
                if options.fault == "cleared for each micro-batch":
                    optimizer.zero_grad()
                logprobs, entropy = scores(trained, ids[part], attention[part], mask.shape[1], options)
                before = logprobs.detach() if options.fault == "old is current" else old[part]
                terms = objective(logprobs, entropy, before, reference[part], advantages[part], mask[part], options)
                for name in options.zeroed.split():
                    terms[name] = terms[name] * is_kept(rewards, "mixed", options)[part, None]
                averages = {"kl": options.kl_average, "entropy": options.entropy_average}
                gain = sum(
                    averaged(values, mask[part], mask[rows], averages.get(name) or options.average, options)
                    for name, values in terms.items()
                )
                if options.fault == "length with the prompt":
                    gain = ((sum(terms.values()) * mask[part]).sum(1) / attention[part].sum(1)).mean()
                (options.scale * (gain if options.maximize else -gain)).backward()
            if options.fault != "never cleared":
                torch.nn.utils.clip_grad_norm_(model.parameters(), 0.1)
            if options.fault != "never updates":
                optimizer.step()
            if options.fault != "never cleared":
                optimizer.zero_grad()
        if options.fault == "never updates":
            return


if __name__ == "__main__":
    train(Options(**json.loads(sys.argv[1] if len(sys.argv) > 1 else "{}")))
