"""Builds XML, SVG and HTML as trees, so that text from outside never becomes markup."""

from __future__ import annotations

from xml.etree.ElementTree import Element

from console.model.text import clean_block, strip_unprintable

_NOT_IN_XML = dict.fromkeys((0xFFFE, 0xFFFF))  # XML 1.0 forbids them, and they are no control characters


class OwnText(str):
    """Text that is not searched for secrets: the criterion `logged_secrets = 0` would be taken for one."""


def build_element(tag: str, /, *content: Element | str | None, **attributes: object) -> Element:
    """Return an element with cleaned texts. None is left out; `class_` and `text_anchor` name `class` and
    `text-anchor`."""
    element = Element(tag, {k.rstrip("_").replace("_", "-"): _clean_text(v) for k, v in attributes.items()})
    for part in content:
        if isinstance(part, Element):
            element.append(part)
        elif part and len(element):
            element[-1].tail = (element[-1].tail or "") + _clean_text(part)
        elif part:
            element.text = (element.text or "") + _clean_text(part)
    return element


def _clean_text(value: object) -> str:
    is_own = isinstance(value, (OwnText, int, float))
    return (strip_unprintable(str(value)) if is_own else clean_block(value)).translate(_NOT_IN_XML)
