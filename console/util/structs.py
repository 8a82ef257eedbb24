"""A `replace` for msgspec structs whose field names and types mypy checks.

`msgspec.structs.replace` is typed as `**changes: Any`. mypy does check `dataclasses.replace`, and treats a `Struct` as
a dataclass, so it is shown that function instead. At run time this `replace` accepts only structs: use
`dataclasses.replace` for a real dataclass.
"""

from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from dataclasses import replace
else:
    from msgspec.structs import replace  # noqa: TID251 - the only allowed import

__all__ = ["replace"]
