"""Size limits for untrusted input, one per source."""

from msgspec import Struct

from console.util.safe_output import MAX_DEPTH

__all__ = ["MAX_DEPTH", "Cap", "ExcessError"]


class ExcessError(ValueError):
    """The input exceeds its limit or contains a number that exceeds 64 bits. The message is a single line."""


class Cap(Struct, frozen=True):
    """The size limits for one kind of untrusted input."""

    most_bytes: int  # per response or file, after decompression
    # The total number of fields and list items. A one-field dict takes four bytes in a file but 200 bytes in memory.
    most_items: int = 200_000

    def check_size(self, size: int) -> None:
        """Raise ExcessError if the size in bytes exceeds the limit."""
        if size > self.most_bytes:
            raise ExcessError(f"more than {self.size_text}")

    def check_count(self, number: int, what: str = "items") -> None:
        """Raise ExcessError if the number of items exceeds the limit."""
        if number > self.most_items:
            raise ExcessError(f"more than {self.most_items:,} {what}")

    @property
    def size_text(self) -> str:
        """The byte limit, formatted for display."""
        return f"{self.most_bytes / 1e6:g} MB" if self.most_bytes >= 100_000 else f"{self.most_bytes:,} bytes"


PD_RESPONSE = Cap(8_000_000, 500_000)  # `/stores` is about 1 MB for 1,000 stores; 12,000 regions take 8 MB
ENGINE_RESPONSE = Cap(8_000_000)  # a list of a thousand containers is about 2 MB
ENGINE_PIECE = Cap(1_000_000)  # one chunk of the engine's log or event stream
HOST_RESPONSE = Cap(2_000_000)  # the output of a script on a host: a log tail or the sockets of a process
LAST_OUTPUT = Cap(1_000_000, 5_000)  # the final output of a crashed server, in lines; Go dumps every goroutine
LONG_DUMPS = (Cap(6_000_000, 40_000), Cap(32_000_000, 400_000))  # larger limits, tried in order for longer dumps
METRICS_PAGE = Cap(6_000_000)  # about 1 MB for a store with a few thousand regions
SQL_METRICS_PAGE = Cap(256_000_000)  # streamed; TiDB adds about 100 kB per store
STREAMED_LINE = Cap(1_000_000)
MODEL_ANSWER = Cap(4_000_000)  # including the framing of all events
RECORD_PART = Cap(96_000_000, 1_000_000)  # bytes and lines per recording part; parts are 32 MB by default
RECORD_LINE = Cap(4_000_000, 50_000)  # `/stores` has 15,000 items for 1,000 stores
SETTINGS_FILE = Cap(100_000, 20_000)
PROBE_BODY = Cap(1_000_000)  # the request body of an app probe
PROBE_RESPONSE = Cap(32_000_000)  # read and discarded
SECRET_FILE = Cap(64_000)  # a key, token or URL
KUBECONFIG = Cap(2_000_000, 100_000)  # enough for all contexts of a large company; also limits plugin output
KUBE_RESPONSE = Cap(64_000_000, 5_000_000)  # a list of a thousand pods is 4 to 10 MB
KUBE_OBJECT = Cap(4_000_000, 200_000)  # one watch event; the API server stores at most 1.5 MB per object
WEB_API = Cap(1_000_000, 50_000)  # a response from PagerDuty, Discord or Vault
GITHUB_ANSWER = Cap(8_000_000)  # a page of changed files with patches, or a 1 MB file in Base64
WEBHOOK_BODY = Cap(1_000_000, 100_000)  # a request from a chat service
GITHUB_DELIVERY = Cap(26_300_000, 3_000_000)  # GitHub sends up to 25 MB (docs/facts/platforms.md 2.1)
EXPERIMENT_FILE = Cap(1_000_000, 100_000)  # a YAML or JSON file, with aliases expanded
# A file that the console wrote but that anyone may have modified, such as a report, notes or a theme.
OWN_FILE = Cap(32_000_000, 2_000_000)
TASK_UPDATE = Cap(32_000_000)  # a background task's checklist, and the view of its simulator
TEST_RESULT = Cap(2_000_000)  # a stored checklist, with a chart for each scenario
LOG_FILE = Cap(10_000_000_000)  # decompressed; logs are read in blocks, so this only bounds the run time
HISTORY_FILE = Cap(2_000_000_000, 10_000_000)  # decompressed bytes and events; a check writes 720,000 per hour
HISTORY_EVENT = Cap(16_000_000)  # enough for a read of a set with a million elements
HISTORY_VALUES = Cap(HISTORY_FILE.most_bytes, 50_000_000)  # the total number of list items in a history's values
COMMAND_OUTPUT = Cap(1_000_000)  # the output of a command in a container, usually the console's helper
MAX_LINE_LENGTH = 64_000  # characters per log line
MAX_TEXT_LENGTH = 16_000  # characters per string in an observation; go-ycsb prints all operations as one JSON list
EVENT_LINE = Cap(MAX_LINE_LENGTH, 2_000)
MAX_MEMBERS = 50  # PD members; a typical cluster has three or five
MAX_STORES = 2_000
MAX_LISTED_REGIONS = 200  # per region list; if there are more, the unhealthy ones are listed
MAX_PEERS = 16  # per region
MAX_KEY_DIGITS = 128  # hexadecimal digits of a region's start or end key
MAX_SOURCES = 3_000  # observation sources per recording
