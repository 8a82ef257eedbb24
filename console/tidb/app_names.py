"""Decides which SQL users and databases are one app, and what it is called."""

from collections import defaultdict
from collections.abc import Collection, Iterable

from console.util.secrets import register_names

from .app_queries import MAX_ROWS, Category, Client, ServerCounters

DEFAULT_USER = "root"
MIN_APP_REQUESTS = 5  # A user with fewer statements, or fewer errors, is more likely a person at a prompt.


class AppNames:
    """Names an app after its user, or after its database if the user is `root` or works in several.

    TiDB's summary names only one of the users that have run a statement, at random. Once that shows, all users of the
    database become one app with its name.
    """

    def __init__(self) -> None:
        self._names: defaultdict[str, dict[str, str]] = defaultdict(dict)  # by user, then database
        self._owners: dict[str, str] = {}  # the first user of each database
        self._merged: set[str] = set()  # databases

    def learn(self, servers: Iterable[ServerCounters], known: Collection[str]) -> None:
        """Name the clients that are new. Where two could take a database's name, the busier one does.

        Args:
            known: The apps so far. One that has had only errors is named at its first statement, which ends its outage.
        """
        if len(self._names) + len(self._owners) > 2 * MAX_ROWS:
            for each in (self._names, self._owners, self._merged):
                each.clear()
        executions = dict[Client, int]()
        for server in servers:
            for (client, category), totals in server.statements.items():
                if category is Category.WORK and client.user and client.database not in self._names[client.user]:
                    executions[client] = executions.get(client, 0) + totals.executions
        executions = {
            client: count
            for client, count in executions.items()
            if count >= MIN_APP_REQUESTS or (client.user in known and not self._names[client.user])
        }
        for user, database in executions:
            register_names(user, database)
            self._names[user][database] = user
        users = {client.user for client in executions}
        clients = [Client(user, database) for user in sorted(users) for database in self._names[user]]
        for client in sorted(clients, key=lambda each: (self._is_named_by_database(each), -executions.get(each, 0))):
            is_owner = self._owners.setdefault(client.database, client.user) == client.user
            if client.database in self._merged or (is_owner and self._is_named_by_database(client)):
                self._names[client.user][client.database] = client.database

    def _is_named_by_database(self, client: Client) -> bool:
        databases = self._names[client.user].keys() - {""}
        return bool(client.database) and (client.user == DEFAULT_USER or len(databases) > 1)

    def is_merged(self, database: str) -> bool:
        return database in self._merged

    def merge_users(self, database: str) -> None:
        """Treat all users of a database as one app from now on."""
        self._merged.add(database)
        for names in self._names.values():
            if database in names:
                names[database] = database

    def find(self, client: Client) -> str | None:
        """Return a client's app, or None if it has done no work or its user may have several apps."""
        if client.database in self._merged:
            return client.database
        if name := self._names.get(client.user, {}).get(client.database):
            return name
        names = self.list_by_user(client.user)
        is_other_database = client.user == DEFAULT_USER and client.database not in ("", *names)
        return names[0] if len(names) == 1 and not is_other_database else None

    def list_by_user(self, user: str) -> list[str]:
        """Return the apps in which a user has done work."""
        return sorted(set(self._names.get(user, {}).values()))
