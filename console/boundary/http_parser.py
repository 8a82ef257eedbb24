"""The parser of one HTTP/1.1 response: llhttp, by httptools, with limits on everything that is not its body."""

from __future__ import annotations

from httptools import HttpParserError, HttpParserUpgrade, HttpResponseParser

from .http_request import CONTROL_CHARACTER, TOKEN

MAX_HEADERS = 128
MAX_HEAD_BYTES = 64_000  # also between two pieces of a body, where chunk extensions and trailers stand
QUOTED_BYTES = 60


class MalformedResponseError(ValueError):
    """The server's bytes are no HTTP response, or its head exceeds a limit."""


class DisconnectedError(EOFError):
    """The server closed the connection before the end of its response."""


class ResponseParser:
    """A response as far as it has arrived. The parser does no I/O; llhttp calls the methods named `on_...`.

    Args:
        method: The request's method. The responses to HEAD and CONNECT end with their head.
    """

    def __init__(self, method: str = "GET") -> None:
        self.status_code = 0  # until the head is complete
        self.reason = b""
        self.headers: dict[str, str] = {}  # by name in lower case
        self.first_bytes = b""
        self.unread_bytes = 0
        self.is_complete = False
        self.keeps_alive = False  # whether the connection can take another request after this response
        self._has_body = method not in ("HEAD", "CONNECT")
        self._pieces: list[bytes] = []
        self._header_count = 0
        self._header_bytes = 0
        self._bytes_without_body = 0
        self._llhttp = HttpResponseParser(self)
        # `lenient_headers` unfolds headers (RFC 9112, section 5.2). `on_header` repeats the checks that it disables.
        self._llhttp.set_dangerous_leniencies(
            lenient_headers=True, lenient_optional_cr_before_lf=True, lenient_spaces_after_chunk_size=True
        )

    def feed(self, data: bytes) -> None:
        """Parse the next bytes. Raises MalformedResponseError."""
        if self.is_complete:
            self.keeps_alive = False
        else:
            self._parse(data)

    def _parse(self, data: bytes) -> None:
        if len(self.first_bytes) < QUOTED_BYTES:
            self.first_bytes += data[: QUOTED_BYTES - len(self.first_bytes)]
        self._bytes_without_body += len(data)
        try:
            self._llhttp.feed_data(data)
        except (HttpParserError, HttpParserUpgrade) as error:
            self._reject(error)
        if self.is_complete:
            del self._llhttp  # it refers back to this object, which would then wait for the garbage collector
        elif self._bytes_without_body > MAX_HEAD_BYTES:
            raise MalformedResponseError(f"more than {MAX_HEAD_BYTES:,} bytes of headers")

    def _reject(self, error: Exception) -> None:
        self.keeps_alive = False
        if self.is_complete:  # the bytes after a response do not spoil it
            return
        if isinstance(error.__context__, MalformedResponseError):
            raise error.__context__ from None
        first_line = self.first_bytes.partition(b"\n")[0]
        raise MalformedResponseError(f"{error}: {first_line!r}") from error

    def feed_eof(self) -> None:
        """Note that no more bytes come. Raises DisconnectedError if the response needs more."""
        if self.is_complete:
            return
        if not self.first_bytes:
            raise DisconnectedError("Server disconnected without sending a response.")
        is_chunked = "chunked" in self.headers.get("transfer-encoding", "").lower()
        if not self.status_code or is_chunked or "content-length" in self.headers:
            raise DisconnectedError("Server disconnected without sending a complete response.")
        self.is_complete = True

    def take_body(self) -> bytes:
        """Return the bytes of the body that have arrived since the last call."""
        body = b"".join(self._pieces)
        self._pieces.clear()
        self.unread_bytes = 0
        return body

    def on_message_begin(self) -> None:
        """Refuse a second response, and forget an interim one."""
        if self.is_complete:
            raise MalformedResponseError("unexpected second response")
        self.reason = b""
        self.headers.clear()

    def on_status(self, reason: bytes) -> None:
        """Keep the words of the status line."""
        self.reason += reason

    def on_header(self, name: bytes, value: bytes) -> None:
        """Keep a header, but no trailer."""
        self._header_count += 1
        self._header_bytes += len(name) + len(value)
        if self._header_count > MAX_HEADERS:
            raise MalformedResponseError(f"more than {MAX_HEADERS} headers")
        if self._header_bytes > MAX_HEAD_BYTES:
            raise MalformedResponseError(f"more than {MAX_HEAD_BYTES:,} bytes of headers")
        if not self.status_code:
            key = name.decode("latin-1").lower()
            text = value.decode("latin-1").strip()
            if not TOKEN.fullmatch(key) or CONTROL_CHARACTER.search(text):
                raise MalformedResponseError(f"invalid character in header {name[:QUOTED_BYTES]!r}")
            self.headers[key] = f"{self.headers[key]}, {text}" if key in self.headers else text

    def on_headers_complete(self) -> None:
        """Publish the status of a final response."""
        status_code = self._llhttp.get_status_code()
        if status_code >= 200:
            self.status_code = status_code
            self.keeps_alive = self._has_body and self._llhttp.should_keep_alive()
            self.is_complete = not self._has_body
            self._bytes_without_body = 0

    def on_body(self, piece: bytes) -> None:
        """Keep a piece of the body."""
        self._bytes_without_body = 0
        if self.status_code and self._has_body:
            self._pieces.append(piece)
            self.unread_bytes += len(piece)

    def on_message_complete(self) -> None:
        """Note the end of a final response."""
        self.is_complete = bool(self.status_code)
