"""Lets commands declare a group of options once, as a dataclass whose fields are the options.

If the class has a `heading`, help lists its options under it.
"""

import copy
import inspect
from collections.abc import Callable
from dataclasses import fields, is_dataclass
from functools import wraps
from typing import Annotated, Any, get_args, get_type_hints

_PARAMETER_KIND = inspect.Parameter.POSITIONAL_OR_KEYWORD


def with_option_groups[Result](command: Callable[..., Result]) -> Callable[..., Result]:
    """Shows Typer the fields of each parameter that is a dataclass, and passes their values as that dataclass."""
    declared = inspect.signature(command, eval_str=True).parameters
    groups: dict[str, Any] = {
        name: parameter.annotation for name, parameter in declared.items() if is_dataclass(parameter.annotation)
    }
    parameters = []
    for name, parameter in declared.items():
        parameters += (
            _fields_to_parameters(groups[name]) if name in groups else [parameter.replace(kind=_PARAMETER_KIND)]
        )
    signature = inspect.Signature(parameters)

    @wraps(command)
    def call(*arguments: Any, **options: Any) -> Result:
        values = dict(signature.bind(*arguments, **options).arguments)
        group_instances = {
            name: group(**{field.name: values.pop(field.name, field.default) for field in fields(group)})
            for name, group in groups.items()
        }
        return command(**values, **group_instances)

    call.__signature__ = signature  # type: ignore[attr-defined]
    call.__annotations__ = {parameter.name: parameter.annotation for parameter in parameters}
    return call


def _fields_to_parameters(group: Any) -> list[inspect.Parameter]:
    hints = get_type_hints(group, include_extras=True)
    heading = getattr(group, "heading", None)
    return [
        inspect.Parameter(
            field.name,
            _PARAMETER_KIND,
            default=field.default,
            annotation=_with_help_heading(heading, hints[field.name]),
        )
        for field in fields(group)
    ]


def _with_help_heading(heading: str | None, annotation: Any) -> Any:
    """Returns the option's annotation with this help heading, unless it already has one."""
    value_type, option = get_args(annotation)
    if heading is None or option.rich_help_panel is not None:
        return annotation
    option = copy.copy(option)  # other commands use the original
    option.rich_help_panel = heading
    return Annotated[value_type, option]


def options_to_kwargs(*groups: object) -> dict[str, Any]:
    """The options of these groups as keyword arguments. Those that are None are left to the callee's defaults."""
    return {name: value for group in groups for name, value in vars(group).items() if value is not None}
