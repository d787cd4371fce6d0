"""Samples the requests of minrl's steps with vLLM alone, with its own defaults. That is the limit for sampling.

The prompts, seeds and limits are the same. It has no LoRA adapter, gets no new weights, and decodes no text.
"""

import os
import time

from benchmarks.gpu.measurement import Measurement, measure_process_age, parse_side_arguments
from benchmarks.gpu.prompts import list_problems_by_step
from minrl.core.seeds import derive_seed
from minrl.trainer.models.build import load_tokenizer
from minrl.trainer.models.prompts import encode_prompts
from minrl.trainer.sampling.vllm_isolation import VLLM_ENVIRONMENT

GPU_SHARE = 0.5


def main() -> None:
    args = parse_side_arguments(__doc__)
    config = args.case.compose(args.folder)
    rollout, tokenizer = config.rollout, load_tokenizer(args.folder / "model")
    os.environ.update(VLLM_ENVIRONMENT | dict(os.environ))
    from vllm import LLM, SamplingParams

    length = rollout.max_prompt_length + rollout.max_response_length
    llm = LLM(config.model.path, max_model_len=length, gpu_memory_utilization=GPU_SHARE, skip_tokenizer_init=True)
    start = measure_process_age()
    measurement = Measurement(start, start, [], [])
    for step, problems in list_problems_by_step(config).items():
        step_seed, prompts, params = derive_seed(config.seed, "rollout", step), [], []
        for problem, prompt in zip(problems, encode_prompts(tokenizer, problems), strict=True):
            for index in range(rollout.n):
                prompts.append({"prompt_token_ids": prompt})
                params.append(
                    SamplingParams(
                        max_tokens=rollout.max_response_length,
                        seed=derive_seed(step_seed, problem.id + problem.draw, index),
                        stop_token_ids=[tokenizer.eos_token_id],
                        logprobs=0,
                        flat_logprobs=True,
                        detokenize=False,
                    )
                )
        started_at = time.perf_counter()
        outputs = llm.generate(prompts, params, use_tqdm=False)
        measurement.phases.append({"sample": time.perf_counter() - started_at})
        measurement.tokens.append(sum(len(output.outputs[0].token_ids) for output in outputs))
    measurement.write(args.result)


if __name__ == "__main__":
    main()
