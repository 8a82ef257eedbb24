"""Test decoding text files in common encodings, and the errors for unsupported files."""

import codecs
import gzip
from pathlib import Path

import pytest

from console.util.input.caps import Cap, ExcessError
from console.util.input.text_file import decode_text, read_text_file

TEXT = "Störung in München\n- latency: 5 s\n"
CAP = Cap(most_bytes=10_000)  # after decompression


@pytest.mark.parametrize(
    "raw",
    [
        pytest.param(TEXT.encode(), id="UTF-8"),
        pytest.param(TEXT.encode("utf-8-sig"), id="UTF-8 with BOM"),
        pytest.param(TEXT.encode("utf-16"), id="UTF-16 with BOM"),
        pytest.param(codecs.BOM_UTF16_BE + TEXT.encode("utf-16-be"), id="UTF-16BE with BOM"),
        pytest.param(TEXT.encode("utf-16-le"), id="UTF-16LE without BOM"),
        pytest.param(TEXT.encode("utf-16-be"), id="UTF-16BE without BOM"),
        pytest.param(TEXT.encode("utf-32"), id="UTF-32"),
        pytest.param(TEXT.replace("\n", "\r\n").encode(), id="CRLF"),
        pytest.param(TEXT.replace("\n", "\r").encode(), id="CR"),
        pytest.param(gzip.compress(TEXT.encode("utf-16")), id="gzipped UTF-16"),
        pytest.param(gzip.compress(TEXT[:9].encode()) + gzip.compress(TEXT[9:].encode()), id="two gzip members"),
    ],
)
def test_every_encoding_gives_the_same_text(raw: bytes, tmp_path: Path) -> None:
    (tmp_path / "file").write_bytes(raw)
    assert read_text_file(tmp_path / "file", CAP) == TEXT


@pytest.mark.parametrize(
    ("raw", "message"),
    [
        (TEXT.encode("cp1252"), "line 1: not UTF-8 text; save the file as UTF-8"),
        (codecs.BOM_UTF8 + "a\nb\né".encode("cp1252"), "line 3: not UTF-8 text"),
        (b"a picture\0\1\2 and more bytes", "save the file as UTF-8"),
        (codecs.BOM_UTF16_LE + b"a", "save the file as UTF-8"),
        (gzip.compress(TEXT.encode())[:-9], "truncated gzip data"),
        (b"\x1f\x8bno gzip", "invalid gzip data"),
    ],
    ids=["cp1252", "cp1252 after a BOM", "binary", "truncated UTF-16", "truncated gzip", "invalid gzip"],
)
def test_undecodable_file_is_refused(raw: bytes, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        decode_text(raw, CAP)


def test_decompression_bomb_is_rejected() -> None:
    with pytest.raises(ExcessError):
        decode_text(gzip.compress(b"0" * 1_000_000), CAP)
