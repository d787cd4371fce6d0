files: scores.csv
where: {language: en}
variant: method
metrics:
  accuracy: {from: acc, unit: percent}
baseline: grpo
