"""What a sweep can decide before it runs: its noise, the difference that it detects, and its chances for the paper."""
