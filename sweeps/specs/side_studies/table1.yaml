# Table 1 of arXiv 2504.11343: RAFT, RAFT++, Reinforce, GRPO, Reinforce-Rej, PPO and iterative DPO.
# The base model is step 0 of every run. PPO's critic must fit on one GPU: at 7B, remove PPO or use LoRA.
name: table1
scale: tiny
overrides:
  - model.base_seed=null  # a toy base for every seed, shared by all variants and sweeps
  - algorithm.loss_agg_mode=token_mean  # as in the authors' code
variants:
  raft: [algorithm=raft]
  raftpp: [algorithm=raftpp]
  dpo: [algorithm=dpo, algorithm.loss_agg_mode=seq_mean_token_sum]  # DPO compares whole responses
  reinforce: [algorithm=reinforce]
  grpo: [algorithm=grpo]
  ppo: [algorithm=ppo]
  reinforce_rej: [algorithm=reinforce_rej]
seeds: [0, 1, 2, 3, 4, 5, 6, 7, 8, 9]
