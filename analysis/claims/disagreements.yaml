# Questions on which papers disagree, with the claims file and the id of each claim. `minrl literature` shows these
# claims side by side.
- question: Do groups help that are all correct or all wrong?
  claims: {claims: [10, 11], dynamic_sampling: [1, 2], uniform_groups: [1, 2]}
- question: Are larger groups better?
  claims: {group_size: [1, 3]}
- question: Is it enough to learn from correct samples?
  claims: {claims: [3, 4], no_ratio: [2], negative_samples: [1]}
- question: Does normalisation matter?
  claims: {claims: [14], minimal_recipe: [1], ceiling: [1], mean_normalization: [1]}
