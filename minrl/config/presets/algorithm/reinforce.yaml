# Reinforce with importance ratio and clipping (arXiv 2504.11343).
sign: both
