# Control: Reinforce with rewards of 1 and 0, which ignores wrong responses.
reward: zero_one
