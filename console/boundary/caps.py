"""The table of size limits for input from outside, one for each source."""

from __future__ import annotations

from msgspec import Struct

from console.util.safe_output import MAX_DEPTH

__all__ = ["MAX_DEPTH", "Cap", "ExcessError"]


class ExcessError(ValueError):
    """Input exceeds its limit, or holds a number beyond every counter; the message is one line."""


class Cap(Struct, frozen=True):
    """The limits of one input from outside."""

    most_bytes: int  # of one answer or file, after decompression
    # Fields and list items in it, because a dictionary of one field takes 200 bytes of memory and four in the file.
    most_items: int = 200_000

    def check_size(self, size: int) -> None:
        """Raise ExcessError for more bytes than the limit."""
        if size > self.most_bytes:
            raise ExcessError(f"more than {self.size_text}")

    def check_count(self, number: int, what: str = "items") -> None:
        """Raise ExcessError for more items than the limit."""
        if number > self.most_items:
            raise ExcessError(f"more than {self.most_items:,} {what}")

    @property
    def size_text(self) -> str:
        """The limit in bytes, as text."""
        return f"{self.most_bytes / 1e6:g} MB" if self.most_bytes >= 100_000 else f"{self.most_bytes:,} bytes"


PD_RESPONSE = Cap(8_000_000, 500_000)  # `/stores` of a thousand stores is about 1 MB; 12,000 regions are 8 MB
ENGINE_RESPONSE = Cap(8_000_000)  # a list of a thousand containers is about 2 MB
ENGINE_PIECE = Cap(1_000_000)  # one piece of a log or of events, as the engine sends them
HOST_RESPONSE = Cap(2_000_000)  # the output of a script on a host: the end of a log, or the sockets of a process
LAST_OUTPUT = Cap(1_000_000, 5_000)  # the end of a dead server's output, and its lines; Go dumps every goroutine
LONG_DUMPS = (Cap(6_000_000, 40_000), Cap(32_000_000, 400_000))  # the same, read in turn while a dump is longer
METRICS_PAGE = Cap(6_000_000)  # a store of a few thousand regions serves about 1 MB
MODEL_ANSWER = Cap(4_000_000)  # including the frames of all events
RECORD_PART = Cap(96_000_000, 1_000_000)  # one part and its lines; a session writes parts of 32 MB by default
RECORD_LINE = Cap(4_000_000, 50_000)  # `/stores` of a thousand stores has 15,000 items
SETTINGS_FILE = Cap(100_000, 20_000)
PROBE_BODY = Cap(1_000_000)  # the request body of an app probe
PROBE_RESPONSE = Cap(32_000_000)  # read and discarded
SECRET_FILE = Cap(64_000)  # a key, a token, an address
KUBECONFIG = Cap(2_000_000, 100_000)  # all contexts of a large company; also what its plugins answer
KUBE_RESPONSE = Cap(64_000_000, 5_000_000)  # a list of a thousand pods is 4 to 10 MB
KUBE_OBJECT = Cap(4_000_000, 200_000)  # one object of a watch; the API server stores 1.5 MB at most
WEB_API = Cap(1_000_000, 50_000)  # a response of PagerDuty, Discord or Vault
GITHUB_ANSWER = Cap(8_000_000)  # a page of changed files with their patches; a file of 1 MB in Base64
WEBHOOK_BODY = Cap(1_000_000, 100_000)  # a request from a chat
GITHUB_DELIVERY = Cap(26_300_000, 3_000_000)  # GitHub sends up to 25 MB (docs/facts/platforms.md 2.1)
EXPERIMENT_FILE = Cap(1_000_000, 100_000)  # a file of YAML or JSON, with its aliases expanded
# A report, notes, a theme: written by the console, but anybody may have changed it.
OWN_FILE = Cap(32_000_000, 2_000_000)
LOG_FILE = Cap(10_000_000_000)  # unpacked; it is read in blocks, so this limits only the time
HISTORY_FILE = Cap(2_000_000_000, 10_000_000)  # unpacked, and its events; a check writes 720,000 in an hour
HISTORY_EVENT = Cap(16_000_000)  # the read of a set with a million elements
HISTORY_VALUES = Cap(HISTORY_FILE.most_bytes, 50_000_000)  # the items of all lists in the values of a history
COMMAND_OUTPUT = Cap(1_000_000)  # the output of a command in a container, mostly of the console's own helper
MAX_LINE_LENGTH = 64_000  # characters of one line of a log
MAX_TEXT_LENGTH = 16_000  # characters of one text in an observation; go-ycsb prints all operations as one JSON list
EVENT_LINE = Cap(MAX_LINE_LENGTH, 2_000)
MAX_MEMBERS = 50  # of PD; a cluster has three or five
MAX_STORES = 2_000
MAX_LISTED_REGIONS = 200  # in one list of regions; of more, the unhealthy ones are listed
MAX_PEERS = 16  # of one region
MAX_KEY_DIGITS = 128  # hexadecimal digits of the key at which a region begins or ends
MAX_SOURCES = 3_000  # sources of observations in one record
