"""A type-checked `replace` for msgspec structs.

`msgspec.structs.replace` is typed as `**changes: Any`. mypy does check the arguments of `dataclasses.replace` and
treats a `Struct` as a dataclass, so that function is imported for type checking instead. At run time, this `replace`
accepts only structs. Use `dataclasses.replace` for real dataclasses.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from dataclasses import replace
else:
    from msgspec.structs import replace  # noqa: TID251 - the only allowed import

__all__ = ["replace"]
