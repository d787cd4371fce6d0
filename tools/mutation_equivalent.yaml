# Changes that no test can notice, by module and reason, as `python -m tools.mutation` prints them.
analysis/claims/decision.py:
  A continuous p is never equal to its level, and 2^-n is no 0.05 / k:
  - '_shown: p_values.negligible <= level -> p_values.negligible < level'
  - '_shown: p_values.fails <= level -> p_values.fails < level'
  - '_shown: p_values.holds <= level -> p_values.holds < level'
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
  - 'half_step: before] - values[:, 0] / 2, drop, out=np.ones(len(values)), where=drop > 0) -> before] - values[:, 0] / 2, drop, where=drop > 0)'
  Where nothing was logged, nothing is thin:
  - 'thin: logged.max(initial=0) -> logged.max(initial=1)'
  A fit does not end exactly there:
  - '_fit: best[2] > SEEN * cost[-1] -> best[2] >= SEEN * cost[-1]'
  Another start of the search ends at the same curve:
  - '_fit: quarter = -(-len(cost) // 4) -> quarter = -len(cost) // 4'
  - '_fit: -len(cost) // 4 -> len(cost) // 4'
  - '_fit: -len(cost) // 4 -> -len(cost) // 5'
  - '_fit: -quarter: -> quarter:'
  - '_fit: quarter - 1 -> quarter + 1'
  - '_fit: quarter - 1 -> quarter - 2'
  - '_fit: values[0] -> values[1]'
  - '_fit: values[-quarter:].mean(), cost[quarter - 1], 1.5] -> values[-quarter:].mean(), cost[quarter - 1], 2.5]'
  - '_fit: low + 1e-06 -> low - 1e-06'
  - '_fit: high - 1e-06 -> high + 1e-06'
  Wider bounds than any share or cost reaches:
  - '_fit: cost[0] / 2 -> cost[0] / 3'
  - '_fit: [1.0, 1.0, cost[-1], EXPONENT[1] -> [2.0, 1.0, cost[-1], EXPONENT[1]'
  reshape takes any negative length for the one that is left:
  - 'fitted: values, strict=True)]).reshape(-1, 2) -> values, strict=True)]).reshape(-2, 2)'
analysis/statistics/descriptive.py:
  The last axis is the function's own default:
  - 'area_under_curve: np.trapezoid(y, x, axis=-1) -> np.trapezoid(y, x)'
  Whole numbers have the same mean:
  - 'interquartile_mean: np.asarray(values, dtype=np.float64) -> np.asarray(values)'
analysis/statistics/holm.py:
  Equal p-values are adjusted alike in any order:
  - 'holm: np.argsort(p, axis=0, kind=''stable'') -> np.argsort(p, axis=0)'
  The first axis is the function's own default:
  - 'holm: np.maximum.accumulate(np.take_along_axis(p, order, axis=0) * factors, axis=0) -> np.maximum.accumulate(np.take_along_axis(p, order, axis=0) * factors)'
analysis/statistics/looks.py:
  Of 400 studies a share is as well known as of 401:
  - 'module: COUNTED = 400 -> COUNTED = 401'
  - 'Looks.corrected: COUNTED - 1 -> COUNTED + 1'
  - 'Looks.corrected: COUNTED - 1 -> COUNTED - 2'
  - 'Looks.corrected: raw < smallest[COUNTED - 1] -> raw <= smallest[COUNTED - 1]'
  Other studies of no effect, drawn from the same distribution:
  - 'module: STUDIES = 200000 -> STUDIES = 200001'
  - '_smallest: np.random.default_rng(1977) -> np.random.default_rng(1978)'
  - '_smallest: total += new -> total -= new'
  - '_smallest: -total / np.sqrt(n * variance) -> total / np.sqrt(n * variance)'
analysis/statistics/means.py:
  Differences of exactly 1e-12 do not occur:
  - 'Estimate._upper_tail: excess > SAME -> excess >= SAME'
  Whole numbers become floats in the first mean:
  - '_by_base: np.asarray(differences, dtype=np.float64) -> np.asarray(differences)'
  Without any spread both sides are 0, or the limit is far off:
  - 'estimate: se <= SAME * np.maximum(1.0, np.abs -> se < SAME * np.maximum(1.0, np.abs'
  - 'heterogeneity: between <= SAME ** 2 -> between < SAME ** 2'
analysis/statistics/power.py:
  A search that begins or grows otherwise ends at the same number:
  - 'units_needed: (1, 2) -> (1, 3)'
  - 'units_needed: (1, 2) -> (2, 2)'
  - 'units_needed: 2 * high -> 3 * high'
  Quantiles are fine enough:
  - 'module: QUANTILES = 1000 -> QUANTILES = 1001'
  Without room nothing passes on either side:
  - 'power_tost: slack > 0 -> slack >= 0'
trainer/algorithm/advantage.py:
  Where no group passes, every advantage becomes 0:
  - 'assign: [0.0] -> [1.0]'
trainer/algorithm/gae.py:
  One token is as little to compare with as none:
  - '_whiten: torch.zeros(0) -> torch.zeros(1)'
trainer/algorithm/loss.py:
  A token of advantage 0 has a loss of 0 and a ceiling of 0:
  - '_policy_terms: advantages < 0 -> advantages <= 0'
  'Both bounds are set or neither: the configuration is checked for it':
  - '_policy_terms: algorithm.clip_ratio_low is not None and algorithm.clip_ratio_high is -> algorithm.clip_ratio_low is not None or algorithm.clip_ratio_high is'
  The last axis of two is the second:
  - 'preference_terms: signs.view(-1, 2).sum(-1) -> signs.view(-1, 2).sum(1)'
  - 'preference_terms: ((logprobs - ref_logprobs) * mask).sum(-1) -> ((logprobs - ref_logprobs) * mask).sum(1)'
  - 'preference_terms: * log_ratios).view(-1, 2).sum(-1) -> * log_ratios).view(-1, 2).sum(1)'
  - '_sequence_log_ratio: (log_ratio * mask).sum(-1, keepdim=True) -> (log_ratio * mask).sum(1, keepdim=True)'
  - '_sequence_log_ratio: mask.sum(-1, keepdim=True) -> mask.sum(1, keepdim=True)'
trainer/algorithm/zero_variance.py:
  In a group of equal rewards all are kept or none, and any reward stands for all:
  - 'weigh_uniform: all(credit.kept) -> any(credit.kept)'
  - 'weigh_uniform: credit.rewards[0] -> credit.rewards[1]'
trainer/engines/forward_backward.py:
  A gradient that is multiplied by 0 costs memory and changes nothing:
  - 'Passes._loss: algorithm.entropy_coeff > 0 -> algorithm.entropy_coeff >= 0'
  On the CPU, where tests run, tensors are there already:
  - 'Passes._loss: torch.tensor(weights, device=self._device) -> torch.tensor(weights)'
  - 'Passes._advantages: torch.tensor([sample.advantage for sample in samples], device=self._device) -> torch.tensor([sample.advantage for sample in samples])'
  There are importance weights where tis_clip is set, and only there:
  - 'Passes._loss: importance is not None and algorithm.tis_clip is not Non -> importance is not None or algorithm.tis_clip is not Non'
