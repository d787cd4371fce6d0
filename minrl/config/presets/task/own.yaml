# A custom task: set `task.name=module:Class`.
#
# Pass arguments of its constructor as `task.params.<argument>`.
name: module:Class
params: {}
