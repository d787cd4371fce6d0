"""What trains a trial: the `interface`, its two implementations `built_in` and `custom`, and their `registry`."""
