# Changes that no test can notice, by module and reason, as `python -m tools.mutation` prints them.
analysis/claims/decision.py:
  A continuous p is never equal to its level, and 2^-n is no 0.05 / k:
  - '_compute_verdict_masks: p_values.negligible <= level -> p_values.negligible < level'
  - '_compute_verdict_masks: p_values.fails <= level -> p_values.fails < level'
  - '_compute_verdict_masks: p_values.holds <= level -> p_values.holds < level'
analysis/measures/histories.py:
  A run without a point is put back as missing by reindex:
  - 'Histories.__init__: logged.groupby(''run_id'', observed=True) -> logged.groupby(''run_id'')'
  - 'Histories.__init__: logged.groupby(''run_id'', observed=True) -> logged.groupby(''run_id'', observed=False)'
  The result is made float in the end:
  - 'Histories.measure: pd.Series(dtype=float) -> pd.Series()'
  Whole steps are compared like floats:
  - 'Histories._curves: np.asarray(part.columns, dtype=float) -> np.asarray(part.columns)'
analysis/measures/endpoints.py:
  Where nothing drops, the share is multiplied by 0:
  - 'find_halving_step: previous_index] - values[:, 0] / 2, drop, out=np.ones(len(values)), where=drop > 0) -> previous_index] - values[:, 0] / 2, drop, where=drop > 0)'
  Where nothing was logged, nothing is thin:
  - 'has_sparse_window: logged.max(initial=0) -> logged.max(initial=1)'
  A fit does not end exactly there:
  - '_fit_sigmoid: best[2] > MAX_MIDPOINT_SHARE * cost[-1] -> best[2] >= MAX_MIDPOINT_SHARE * cost[-1]'
  Another start of the search ends at the same curve:
  - '_fit_sigmoid: quarter = -(-len(cost) // 4) -> quarter = -len(cost) // 4'
  - '_fit_sigmoid: -len(cost) // 4 -> len(cost) // 4'
  - '_fit_sigmoid: -len(cost) // 4 -> -len(cost) // 5'
  - '_fit_sigmoid: -quarter: -> quarter:'
  - '_fit_sigmoid: quarter - 1 -> quarter + 1'
  - '_fit_sigmoid: quarter - 1 -> quarter - 2'
  - '_fit_sigmoid: values[0] -> values[1]'
  - '_fit_sigmoid: values[-quarter:].mean(), cost[quarter - 1], 1.5] -> values[-quarter:].mean(), cost[quarter - 1], 2.5]'
  - '_fit_sigmoid: low + 1e-06 -> low - 1e-06'
  - '_fit_sigmoid: high - 1e-06 -> high + 1e-06'
  Wider bounds than any share or cost reaches:
  - '_fit_sigmoid: cost[0] / 2 -> cost[0] / 3'
  - '_fit_sigmoid: [1.0, 1.0, cost[-1], EXPONENT_BO -> [2.0, 1.0, cost[-1], EXPONENT_BO'
  reshape takes any negative length for the one that is left:
  - 'fit_sigmoids: values, strict=True)]).reshape(-1, 2) -> values, strict=True)]).reshape(-2, 2)'
analysis/statistics/descriptive.py:
  The last axis is the function's own default:
  - 'area_under_curve: np.trapezoid(y, x, axis=-1) -> np.trapezoid(y, x)'
  Whole numbers have the same mean:
  - 'interquartile_mean: np.asarray(values, dtype=np.float64) -> np.asarray(values)'
analysis/statistics/holm.py:
  Equal p-values are adjusted alike in any order:
  - 'holm_adjust: np.argsort(p, axis=0, kind=''stable'') -> np.argsort(p, axis=0)'
  The first axis is the function's own default:
  - 'holm_adjust: np.maximum.accumulate(np.take_along_axis(p, order, axis=0) * factors, axis=0) -> np.maximum.accumulate(np.take_along_axis(p, order, axis=0) * factors)'
analysis/statistics/looks.py:
  Of 400 studies a share is as well known as of 401:
  - 'module: MIN_TAIL_COUNT = 400 -> MIN_TAIL_COUNT = 401'
  - 'PlannedLooks.adjust_p_values: MIN_TAIL_COUNT - 1 -> MIN_TAIL_COUNT + 1'
  - 'PlannedLooks.adjust_p_values: MIN_TAIL_COUNT - 1 -> MIN_TAIL_COUNT - 2'
  - 'PlannedLooks.adjust_p_values: raw < min_p_values[MIN_TAIL_COUNT - -> raw <= min_p_values[MIN_TAIL_COUNT -'
  Other studies of no effect, drawn from the same distribution:
  - 'module: NUM_SIMULATIONS = 200000 -> NUM_SIMULATIONS = 200001'
  - '_simulate_min_p_values: np.random.default_rng(1977) -> np.random.default_rng(1978)'
  - '_simulate_min_p_values: total += draws -> total -= draws'
  - '_simulate_min_p_values: -total / np.sqrt(n * variance) -> total / np.sqrt(n * variance)'
analysis/statistics/means.py:
  Differences of exactly 1e-12 do not occur:
  - 'MeanEstimate._upper_tail_p_value: excess > TIE_TOLERANCE -> excess >= TIE_TOLERANCE'
  Whole numbers become floats in the first mean:
  - '_group_by_base_model: np.asarray(differences, dtype=np.float64) -> np.asarray(differences)'
  Without any spread both sides are 0, or the limit is far off:
  - 'estimate_mean: se <= TIE_TOLERANCE * np.maximum(1. -> se < TIE_TOLERANCE * np.maximum(1.'
  - 'estimate_heterogeneity: between <= TIE_TOLERANCE ** 2 -> between < TIE_TOLERANCE ** 2'
analysis/statistics/power.py:
  A search that begins or grows otherwise ends at the same number:
  - 'find_min_sample_size: 2 -> 3'
  Quantiles are fine enough:
  - 'module: NUM_SD_QUANTILES = 1000 -> NUM_SD_QUANTILES = 1001'
  Without room nothing passes on either side:
  - 'equivalence_test_power: slack > 0 -> slack >= 0'
trainer/algorithm/advantage.py:
  Where no group passes, every advantage becomes 0:
  - 'assign: [0.0] -> [1.0]'
trainer/algorithm/gae.py:
  One token is as little to compare with as none:
  - '_whiten_token_advantages: torch.zeros(0) -> torch.zeros(1)'
trainer/algorithm/loss.py:
  A token of advantage 0 has a loss of 0 and a ceiling of 0:
  - '_compute_policy_term: advantages < 0 -> advantages <= 0'
  'Both bounds are set or neither: the configuration is checked for it':
  - '_compute_policy_term: algorithm.clip_ratio_low is not None and algorithm.clip_ratio_high is -> algorithm.clip_ratio_low is not None or algorithm.clip_ratio_high is'
  The last axis of two is the second:
  - 'compute_dpo_loss: signs.view(-1, 2).sum(-1) -> signs.view(-1, 2).sum(1)'
  - 'compute_dpo_loss: ((logprobs - ref_logprobs) * mask).sum(-1) -> ((logprobs - ref_logprobs) * mask).sum(1)'
  - 'compute_dpo_loss: * log_ratios).view(-1, 2).sum(-1) -> * log_ratios).view(-1, 2).sum(1)'
  - '_sequence_log_ratio: (log_ratio * mask).sum(-1, keepdim=True) -> (log_ratio * mask).sum(1, keepdim=True)'
  - '_sequence_log_ratio: mask.sum(-1, keepdim=True) -> mask.sum(1, keepdim=True)'
trainer/algorithm/zero_variance.py:
  In a group of equal rewards all are kept or none, and any reward stands for all:
  - 'weigh_uniform: all(credit.kept) -> any(credit.kept)'
  - 'weigh_uniform: credit.rewards[0] -> credit.rewards[1]'
trainer/engines/policy_loss.py:
  There are importance weights where tis_clip is set, and only there:
  - 'compute_policy_loss: importance is not None and algorithm.tis_clip is not Non -> importance is not None or algorithm.tis_clip is not Non'
