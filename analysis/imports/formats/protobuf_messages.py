"""Defines the protocol-buffer messages of event files and W&B's run files, with only the fields that are needed."""

from collections.abc import Mapping
from functools import cache
from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

_FIELD_TYPES = {
    "double": descriptor_pb2.FieldDescriptorProto.TYPE_DOUBLE,
    "float": descriptor_pb2.FieldDescriptorProto.TYPE_FLOAT,
    "int64": descriptor_pb2.FieldDescriptorProto.TYPE_INT64,
    # Also for text, so that invalid characters do not stop the import.
    "bytes": descriptor_pb2.FieldDescriptorProto.TYPE_BYTES,
}
_PACKAGE = "minrl_imports"
# Each message has fields with their number and their type, which may be another message. A star marks repeated fields.
MessageFields = Mapping[str, tuple[int, str]]
TENSORBOARD_MESSAGES: Mapping[str, MessageFields] = {
    "Event": {"wall_time": (1, "double"), "step": (2, "int64"), "summary": (5, "Summary")},
    "Summary": {"value": (1, "*Value")},
    "Value": {"tag": (1, "bytes"), "simple_value": (2, "float"), "tensor": (8, "Tensor"), "metadata": (9, "Metadata")},
    "Metadata": {"plugin_data": (1, "Plugin")},
    "Plugin": {"plugin_name": (1, "bytes")},
    "Tensor": {
        "dtype": (1, "int64"),
        "tensor_content": (4, "bytes"),
        "float_val": (5, "*float"),
        "double_val": (6, "*double"),
        "string_val": (8, "*bytes"),
    },
}
WANDB_MESSAGES: Mapping[str, MessageFields] = {
    "Record": {"history": (2, "History"), "config": (5, "Config"), "run": (17, "Run")},
    "History": {"item": (1, "*Item"), "step": (2, "Step")},
    "Step": {"num": (1, "int64")},
    "Item": {"key": (1, "bytes"), "nested_key": (2, "*bytes"), "value_json": (16, "bytes")},
    "Config": {"update": (1, "*Item")},
    "Run": {
        "run_id": (1, "bytes"),
        "config": (4, "Config"),
        "run_group": (6, "bytes"),
        "display_name": (8, "bytes"),
        "start_time": (17, "Time"),
    },
    "Time": {"seconds": (1, "int64")},
}


@cache
def get_event_class() -> Any:
    """The message class of TensorBoard's events."""
    return _build_message_class("Event", "event", TENSORBOARD_MESSAGES)


@cache
def get_wandb_record_class() -> Any:
    """The message class of W&B's records."""
    return _build_message_class("Record", "wandb", WANDB_MESSAGES)


def _build_message_class(root: str, name: str, messages: Mapping[str, MessageFields]) -> Any:
    """The class of the message `root`. It has a separate pool, so that it cannot conflict with other packages.

    With the syntax proto2, a message knows which of its fields are set.
    """
    package = f"{_PACKAGE}.{name}"
    file = descriptor_pb2.FileDescriptorProto(name=f"{package}.proto", package=package, syntax="proto2")
    for title, fields in messages.items():
        message = file.message_type.add(name=title)
        for field, (number, type_name) in fields.items():
            descriptor = message.field.add(name=field, number=number, label=3 if type_name.startswith("*") else 1)
            type_name = type_name.removeprefix("*")
            descriptor.type = _FIELD_TYPES.get(type_name, descriptor_pb2.FieldDescriptorProto.TYPE_MESSAGE)
            if type_name not in _FIELD_TYPES:
                descriptor.type_name = f".{package}.{type_name}"
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file)
    return message_factory.GetMessageClass(pool.FindMessageTypeByName(f"{package}.{root}"))
