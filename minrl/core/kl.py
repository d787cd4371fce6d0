"""The one estimator of the KL to the base model that minrl shows. Trials log both k1 and k3."""

from minrl.core import keys

SHOWN_KL = keys.ROLLOUT_KL_K3
# For runs that lack it, such as those of some other trainers.
FALLBACK_KL = keys.ROLLOUT_KL_K1 if SHOWN_KL == keys.ROLLOUT_KL_K3 else keys.ROLLOUT_KL_K3
