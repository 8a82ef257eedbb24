"""Makes shortcuts work with any keyboard layout, and with the full-width characters of an input method.

A Latin layout, such as Dvorak, has its own key for each shortcut. In any other script, a key acts like the US key in
the same position. The Kitty keyboard protocol reports that key if Ctrl is held. Common layouts are also listed here.
"""

import re
import sys
import unicodedata
from collections.abc import Iterable
from typing import NamedTuple

from textual import events
from textual._xterm_parser import XTermParser

_KITTY_REPORT = re.compile(
    r"""\x1b\[ (?P<key>\d{1,7})
    (?: :\d{0,7} (?: :(?P<us_key>\d{0,7}) )? )?   # the shifted key, and the US key
    (?: ;(?P<modifiers>\d{0,3}) (?: :[12] )? )?   # a press or repeat, but not a release
    (?: ;[\d:]{0,40} )? u                         # the text
    """,
    re.VERBOSE,
)
_XTERM_REPORT = re.compile(r"\x1b\[27;(?P<modifiers>\d{1,3});(?P<key>\d{1,7})~")  # modifyOtherKeys
_ALTERNATE_KEYS = re.compile(r"\A(\x1b\[\d+):[\d:]*")
_SHIFT = 1
_CTRL = 4
_CAPS_LOCK = 64
_NUM_LOCK = 128

# Each layout is its letters, and the US keys in the same positions.
_LAYOUTS = {
    "Russian": ("йцукенгшщзхъфывапролджячсмить", "qwertyuiop[]asdfghjkl;zxcvbnm"),
    "Ukrainian": ("ії", "s]"),
    "Greek": ("ςερτυθιοπασδφγηξκλζχψωβνμ", "wertyuiopasdfghjklzxcvbnm"),
    "Hebrew": ("קראטוןםפשדגכעיחלךזסבהנמצ", "ertyuiopasdfghjklzxcvbnm"),
    "Arabic": ("ضصثقفغعهخحشسيبلاتنمئءؤرىة", "qwertyuiopasdfghjklzxcvnm"),
    "Korean": ("ㅂㅈㄷㄱㅅㅛㅕㅑㅐㅔㅁㄴㅇㄹㅎㅗㅓㅏㅣㅋㅌㅊㅍㅠㅜㅡ", "qwertyuiopasdfghjklzxcvbnm"),
    "Thai": ("ๆไำพะัีรนยฟหกดเ้่าสผปแอิืท", "qwertyuiopasdfghjklzxcvbnm"),
    "Chinese and Japanese punctuation": ("。、・【】「」\u3000", ".//[][] "),
    "Full-width": ("".join(map(chr, range(0xFF01, 0xFF5F))), "".join(map(chr, range(0x21, 0x7F)))),
}
_SHIFTED_PUNCTUATION = {";": ":", "/": "?", "=": "+"}


class KeyPress(NamedTuple):
    key: str  # in the user's layout, in lowercase
    modifiers: int
    us_key: str = ""  # empty unless the terminal reports it

    @property
    def is_ctrl(self) -> bool:
        """Whether Ctrl is held, without Alt, Super, Hyper or Meta."""
        return self.modifiers & ~(_SHIFT | _CAPS_LOCK | _NUM_LOCK) == _CTRL

    @property
    def shortcut_key(self) -> str:
        """The key to look up in the key bindings."""
        # Greek has `;` on the Q key. Hebrew has `/` there, which is itself a shortcut unless Ctrl is held.
        is_punctuation_on_q = self.key == ";" and not self.modifiers & _SHIFT
        is_punctuation_on_q |= self.key == "/" and self.is_ctrl
        if self.us_key == "q" and is_punctuation_on_q:
            return "q"
        if self.key.isascii() or unicodedata.name(self.key, "").startswith("LATIN"):
            return self.key
        return self.us_key or _find_us_key(self.key)


def _find_us_key(letter: str) -> str:
    for letters, us_keys in _LAYOUTS.values():
        if letter in letters:
            return us_keys[letters.index(letter)]
    return letter


def parse_key_press(sequence: str) -> KeyPress | None:
    """Parse a typed character or a terminal's key report. Return None for any other input."""
    if len(sequence) == 1:
        return KeyPress(sequence.lower()[0], _SHIFT if sequence.isupper() else 0)
    match = _KITTY_REPORT.fullmatch(sequence) or _XTERM_REPORT.fullmatch(sequence)
    if match is None:
        return None
    key = int(match["key"])
    us_key = int(match.groupdict().get("us_key") or 0)
    if max(key, us_key) > sys.maxunicode or not chr(key).isprintable():
        return None
    modifiers = int(match["modifiers"] or 1) - 1  # Terminals send the bitmask plus one.
    return KeyPress(chr(key).lower()[0], modifiers, chr(us_key) if us_key else "")


def _find_shortcut(press: KeyPress) -> str:
    """Return the character that a US layout would type without Caps Lock, or nothing if the key needs no mapping."""
    key = press.shortcut_key
    if press.modifiers & ~(_SHIFT | _CAPS_LOCK | _NUM_LOCK):
        return ""
    is_case_inverted = press.modifiers & _CAPS_LOCK and key.isalpha()
    if key == press.key and not is_case_inverted:
        return ""
    if press.modifiers & _SHIFT:
        return _SHIFTED_PUNCTUATION.get(key, key.upper())
    return key


class AmbiguousKey(events.Key):
    """A key that means `typed` in a text input, and `shortcut` elsewhere. The driver delivers one of the two."""

    def __init__(self, typed: events.Key, shortcut: events.Key) -> None:
        super().__init__(typed.key, typed.character)
        self.typed = typed
        self.shortcut = shortcut


class LayoutParser(XTermParser):
    """Adds layout mapping to Textual's parser, which fails on a report that includes alternate keys."""

    def _sequence_to_key_events(self, sequence: str, alt: bool = False) -> Iterable[events.Key]:
        parse = super()._sequence_to_key_events
        typed_keys = list(parse(_ALTERNATE_KEYS.sub(r"\1", sequence), alt))
        press = parse_key_press(sequence)
        if press is None or alt:
            return typed_keys
        if press.is_ctrl:
            return parse(f"\x1b[{ord(press.shortcut_key)};{press.modifiers + 1}u")
        shortcut_keys = list(parse(_find_shortcut(press)))
        if len(typed_keys) == len(shortcut_keys) == 1:
            return [AmbiguousKey(typed_keys[0], shortcut_keys[0])]
        return typed_keys
