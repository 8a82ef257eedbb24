"""An HTTP/1.1 response parser based on httptools (llhttp), with limits on everything except the body."""

from httptools import HttpParserError, HttpParserUpgrade, HttpResponseParser

from .http_request import CONTROL_CHARACTER, TOKEN

MAX_HEADERS = 128
MAX_HEAD_BYTES = 64_000  # also limits chunk extensions and trailers between body chunks
QUOTED_BYTES = 60


class MalformedResponseError(ValueError):
    """The data is not a valid HTTP response, or its headers exceed a limit."""


class DisconnectedError(EOFError):
    """The server closed the connection before the response was complete."""


class ResponseParser:
    """An incremental parser for one response. It performs no I/O, and llhttp calls its `on_*` methods.

    Args:
        method: The request method. Responses to HEAD and CONNECT have no body.
    """

    def __init__(self, method: str = "GET") -> None:
        self.status_code = 0  # 0 until the headers are complete
        self.reason = b""
        self.headers: dict[str, str] = {}  # keyed by lowercase name
        self.first_bytes = b""
        self.unread_bytes = 0
        self.is_complete = False
        self.keeps_alive = False  # whether the connection can be reused after this response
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
            del self._llhttp  # break the reference cycle, which would otherwise need garbage collection
        elif self._bytes_without_body > MAX_HEAD_BYTES:
            raise MalformedResponseError(f"more than {MAX_HEAD_BYTES:,} bytes of headers")

    def _reject(self, error: Exception) -> None:
        self.keeps_alive = False
        if self.is_complete:  # trailing data does not invalidate a complete response
            return
        if isinstance(error.__context__, MalformedResponseError):
            raise error.__context__ from None
        first_line = self.first_bytes.partition(b"\n")[0]
        raise MalformedResponseError(f"{error}: {first_line!r}") from error

    def feed_eof(self) -> None:
        """Signal the end of the input. Raises DisconnectedError if the response is incomplete."""
        if self.is_complete:
            return
        if not self.first_bytes:
            raise DisconnectedError("Server disconnected without sending a response.")
        is_chunked = "chunked" in self.headers.get("transfer-encoding", "").lower()
        if not self.status_code or is_chunked or "content-length" in self.headers:
            raise DisconnectedError("Server disconnected without sending a complete response.")
        self.is_complete = True

    def take_body(self) -> bytes:
        """Return the body bytes received since the last call."""
        body = b"".join(self._pieces)
        self._pieces.clear()
        self.unread_bytes = 0
        return body

    def on_message_begin(self) -> None:
        """Reject a second response, and discard the headers of an interim (1xx) response."""
        if self.is_complete:
            raise MalformedResponseError("unexpected second response")
        self.reason = b""
        self.headers.clear()

    def on_status(self, reason: bytes) -> None:
        self.reason += reason

    def on_header(self, name: bytes, value: bytes) -> None:
        """Store a header. Trailers are ignored."""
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
        """Set the status code, unless this is an interim response."""
        status_code = self._llhttp.get_status_code()
        if status_code >= 200:
            self.status_code = status_code
            self.keeps_alive = self._has_body and self._llhttp.should_keep_alive()
            self.is_complete = not self._has_body
            self._bytes_without_body = 0

    def on_body(self, piece: bytes) -> None:
        self._bytes_without_body = 0
        if self.status_code and self._has_body:
            self._pieces.append(piece)
            self.unread_bytes += len(piece)

    def on_message_complete(self) -> None:
        """Mark the response as complete, unless it is an interim response."""
        self.is_complete = bool(self.status_code)
