"""Hides SQL user names, database names and the endpoint's address from a demo's audience."""

import itertools
import re
from collections.abc import Iterable, Mapping

import msgspec

from console.model.cluster import Cluster
from console.model.observation import Observation
from console.model.sql.app_traffic import APPS_KIND, OTHER_APPS, AppRound
from console.model.sql.sql_evidence import INSPECTION_KIND, LOGIN_KIND, PROBE_KIND, SQL_MONITOR, SqlInspection
from console.util.private_text import hide_private
from console.util.structs import replace

HIDDEN_NAME = "hidden"
HIDDEN_ADDRESS = "(address hidden)"
MAX_TEXT_LENGTH = 400  # the limit of `sql_evidence.Text`, which longer aliases could exceed
_IDENTIFIER = re.compile(r"`([^`]*)`( \.)?")  # in a normalized statement, with the dot that follows a database
_ACCOUNT = re.compile(r"'[^']*'@'[^']*'")  # in a GRANT statement


def rename_apps(text: str, new_names: Mapping[str, str]) -> str:
    """Replace each whole name, in any letter case."""
    by_name = {old.casefold(): new for old, new in new_names.items()}
    names = "|".join(map(re.escape, sorted(new_names, key=len, reverse=True)))
    pattern = rf"(?i)(?<![\w-])(?:{names})(?![\w-])"
    return re.sub(pattern, lambda match: by_name.get(match[0].casefold(), HIDDEN_NAME), text) if names else text


class SqlAliases:
    """Renames apps to `app1`, `app2` and so on before the pipeline sees them, so that no text can contain a real name.

    Users and databases that are not apps become `HIDDEN_NAME`.

    Args:
        shown_names: These keep their names, in any letter case.
    """

    def __init__(self, shown_names: Iterable[str] = ()) -> None:
        self._shown_names = {name.casefold() for name in (*shown_names, OTHER_APPS)}
        self._aliases: dict[str, str] = {}

    @property
    def legend(self) -> dict[str, str]:
        """The real name of each alias."""
        return {alias: name for name, alias in self._aliases.items()}

    def mask_text(self, text: str) -> str:
        """Rename the known apps in a command's output, which is not an observation."""
        return rename_apps(text, self._aliases)

    def mask_observation(self, obs: Observation) -> Observation:
        if obs.src != SQL_MONITOR:
            return obs
        masked: object
        if obs.kind == APPS_KIND:
            masked = self._mask_round(msgspec.convert(obs.data, AppRound))
        elif obs.kind == INSPECTION_KIND:
            masked = self._mask_inspection(msgspec.convert(obs.data, SqlInspection))
        elif obs.kind == PROBE_KIND and isinstance(obs.data, dict):
            masked = {**obs.data, "endpoint": HIDDEN_ADDRESS}
        elif obs.kind == LOGIN_KIND:
            masked = hide_private(str(obs.data))
        else:
            return obs
        return Observation(obs.t, obs.src, obs.kind, msgspec.to_builtins(masked))

    def mask_cluster(self, cluster: Cluster) -> Cluster:
        """Rename what was observed before the demo began."""
        apps = replace(
            cluster.apps, loads=self._rename(cluster.apps.loads), latest=self._mask_round(cluster.apps.latest)
        )
        inspection = cluster.sql.inspection and self._mask_inspection(cluster.sql.inspection)
        rounds = tuple(replace(each, endpoint=HIDDEN_ADDRESS) for each in cluster.sql.rounds)
        login_problem = hide_private(cluster.sql.login_problem)
        sql = replace(cluster.sql, inspection=inspection, rounds=rounds, login_problem=login_problem)
        return replace(cluster, apps=apps, sql=sql)

    def _assign_alias(self, app: str) -> str:
        if app.casefold() in self._shown_names:
            return app
        if app not in self._aliases:
            taken = {*self._shown_names, *self._aliases.values()}
            self._aliases[app] = next(f"app{n}" for n in itertools.count(1) if f"app{n}" not in taken)
        return self._aliases[app]

    def _rename[Value](self, by_app: Mapping[str, Value]) -> dict[str, Value]:
        return {self._assign_alias(name): value for name, value in by_app.items()}

    def _mask_round(self, latest: AppRound) -> AppRound:
        apps = self._rename(latest.apps)
        unmeasured = tuple(map(self._assign_alias, latest.unmeasured))
        latest = replace(latest, recovered=tuple(map(self._assign_alias, latest.recovered)))
        suspects = tuple(map(self._assign_alias, latest.suspects))
        return replace(
            latest, apps=apps, unmeasured=unmeasured, suspects=suspects, problem=_ACCOUNT.sub("USER", latest.problem)
        )

    def _mask_inspection(self, found: SqlInspection) -> SqlInspection:
        return replace(
            found,
            transactions=tuple(
                replace(each, user=self._mask_name(each.user), table=self._mask_table(each.table))
                for each in found.transactions
            ),
            statements=tuple(
                replace(
                    each,
                    user=self._mask_name(each.user),
                    text=self._mask_statement(each.text),
                    plans=tuple(replace(plan, indexes=plan.indexes and HIDDEN_NAME) for plan in each.plans),
                )
                for each in found.statements
            ),
            ddl_jobs=tuple(replace(each, target=self._mask_table(each.target)) for each in found.ddl_jobs),
            problem=hide_private(found.problem),
        )

    def _mask_name(self, name: str) -> str:
        if not name or name.casefold() in self._shown_names:
            return name
        return self._aliases.get(name) or self._aliases.get(name.lower(), HIDDEN_NAME)

    def _mask_table(self, target: str) -> str:
        """Mask `database.table` or `database`."""
        database, dot, table = target.rpartition(".")
        return f"{self._mask_name(database)}.{self._aliases.get(table, table)}" if dot else self._mask_name(target)

    def _mask_statement(self, text: str) -> str:
        def mask(match: re.Match[str]) -> str:
            return (
                f"`{self._mask_name(match[1])}`{match[2] or ''}" if match[2] or match[1] in self._aliases else match[0]
            )

        if text.count("`") % 2:  # It was truncated within a name.
            text = f"{text.rpartition('`')[0]}…"
        return _IDENTIFIER.sub(mask, text)[:MAX_TEXT_LENGTH]
