"""Builds protobuf message classes from a compact schema, without generated code. Unlisted fields are skipped."""

from collections.abc import Mapping
from typing import Any

from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

_Field = descriptor_pb2.FieldDescriptorProto
_SCALAR_TYPES = {
    "bool": _Field.TYPE_BOOL,
    "bytes": _Field.TYPE_BYTES,
    "string": _Field.TYPE_STRING,
    "uint64": _Field.TYPE_UINT64,
}


def build_messages(schema: Mapping[str, str]) -> dict[str, Any]:
    """Return a class for each message in the schema.

    The schema maps each message name to a comma-separated list of `NUMBER NAME TYPE` fields. A type is a scalar or
    another message in the schema, and `TYPE[]` marks a repeated field.
    """
    file = descriptor_pb2.FileDescriptorProto(name="schema.proto", syntax="proto3")
    for message_name, fields in schema.items():
        message = file.message_type.add(name=message_name)
        for number, name, written in (field.split() for field in fields.split(",") if field.strip()):
            kind = written.removesuffix("[]")
            label = _Field.LABEL_OPTIONAL if kind == written else _Field.LABEL_REPEATED
            field = message.field.add(name=name, number=int(number), label=label)
            field.type = _SCALAR_TYPES.get(kind, _Field.TYPE_MESSAGE)
            if kind not in _SCALAR_TYPES:
                field.type_name = f".{kind}"
    pool = descriptor_pool.DescriptorPool()
    pool.Add(file)
    return {name: message_factory.GetMessageClass(pool.FindMessageTypeByName(name)) for name in schema}
