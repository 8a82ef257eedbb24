"""Maps tables to key ranges of the simulated stores. A row is stored as one value."""

from itertools import count

from console.sim.physics.pd.cluster import PdCluster
from console.sim.physics.store.raw_data import RawData
from console.sim.physics.store.region import Region

from .errors import ErrorCode, SqlError

FIRST_TABLE_ID = 100
APP_TABLE = "shop.orders"  # exists from the start, for the simulated apps


class Table:
    """A table, whose rows are stored at `prefix` followed by the primary key."""

    def __init__(self, table_id: int) -> None:
        self.id = table_id
        plain_prefix = b"t" + ((1 << 63) + table_id).to_bytes(8, "big")
        # TiKV's key encoding puts a marker after eight bytes, so the rows sort into the table's real range.
        self.prefix = plain_prefix[:8] + b"\xff" + plain_prefix[8:] + b"_r"
        self.end = self.prefix + b"\xff"

    def build_key(self, primary_key: object) -> bytes:
        return self.prefix + str(primary_key).encode()


class Catalog:
    """The tables of all databases, by `database.table`. Schema changes take effect immediately."""

    def __init__(self, pd: PdCluster, data: RawData) -> None:
        self._pd = pd
        self._data = data
        self.tables = {APP_TABLE: Table(FIRST_TABLE_ID)}

    def find_table(self, name: str) -> Table:
        """Return a table. Raises SqlError if it does not exist."""
        if name not in self.tables:
            raise SqlError(ErrorCode.NO_SUCH_TABLE)
        return self.tables[name]

    def create_table(self, name: str) -> None:
        """Create a table in its own region. IDs are reused, because the simulator never merges regions."""
        used_ids = {table.id for table in self.tables.values()}
        table = Table(next(each for each in count(FIRST_TABLE_ID) if each not in used_ids))
        self.tables[name] = table
        self._pd.split_regions([table.prefix])

    def drop_database(self, database: str) -> None:
        for name in [name for name in self.tables if name.startswith(f"{database}.")]:
            table = self.tables.pop(name)
            for key in self.list_keys(table.prefix, table.end):
                self._data.commit(self._pd.raft.find_region(key), key, None)

    def list_keys(self, start: bytes, end: bytes) -> list[bytes]:
        return sorted(key for key in self._data.committed if start <= key < end)

    def list_regions(self, start: bytes, end: bytes) -> list[Region]:
        """Return the regions that overlap a key range, in key order."""
        regions = self._pd.raft.regions.values()
        overlapping = [region for region in regions if region.holds(start) or start < region.start < end]
        return sorted(overlapping, key=lambda region: region.start)
