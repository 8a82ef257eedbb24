"""The database schema, as a list of additive migrations. `PRAGMA user_version` is the number applied so far.

The SQL text is a stored format, so tables and columns are explained in the comment above each step, along with the
module that queries them. These column names mean the same in every table:

    *_wall    Unix seconds
    *_boot    seconds on the boot clock, which wall clock changes do not affect; valid only during `boot`
    *_s       a duration in seconds
    boot      the host's boot ID
    process   the start time of the process `pid`, which tells it from a later process with the same PID
    lab       the lab ID
    record    the path of a recording
    who       the user or process that acted
"""

# These hold nothing that lasts, so they are no migration, which would lock out older consoles that share the file.
# Salvage reads only tables with row IDs, so it cannot mistake their rows for others.
# lease_hosts: The host of a row in `leases` that has the same `expires` (leases.py).
# receipts: The backlog entries that have been written (backlog.py).
TRANSIENT_TABLES = (
    """
    CREATE TABLE IF NOT EXISTS lease_hosts (
        lab TEXT NOT NULL,
        name TEXT NOT NULL,
        expires REAL NOT NULL,
        host TEXT NOT NULL,
        expires_wall REAL NOT NULL,
        PRIMARY KEY (lab, name)
    ) STRICT, WITHOUT ROWID
    """,
    "CREATE TABLE IF NOT EXISTS receipts (name TEXT PRIMARY KEY, at_wall REAL NOT NULL) STRICT, WITHOUT ROWID",
)

# The audit log (audit.py). `data` is JSON, and `previous` is the `hash` of the row before.
AUDIT_TABLE = """
    CREATE TABLE audit (
        seq INTEGER PRIMARY KEY,
        at_wall REAL NOT NULL,
        actor TEXT NOT NULL,
        action TEXT NOT NULL,
        data TEXT NOT NULL,
        previous TEXT NOT NULL,
        hash TEXT NOT NULL
    ) STRICT
    """

MIGRATION_STEPS: tuple[str, ...] = (
    # Version 1
    # injections: The journal (journal.py). `targets`, `params`, `undo` (the revert plan) and `verified` (the checks
    #     that passed after the revert) are JSON.
    # steps: Every state change of an injection, numbered by `seq`.
    # lever: The arming state of a lab (labs.py). `engaged` is 1 while the lab is disarmed.
    # leases: Named locks that expire (leases.py). `renewed` and `expires` are on the boot clock.
    # labs: The labs that this data directory has been used with (labs.py).
    """
    CREATE TABLE injections (
        id TEXT PRIMARY KEY,
        lab TEXT NOT NULL,
        kind TEXT NOT NULL,
        targets TEXT NOT NULL,
        params TEXT NOT NULL,
        state TEXT NOT NULL,
        began_wall REAL NOT NULL,
        expires_wall REAL NOT NULL,
        owner TEXT NOT NULL,
        boot TEXT NOT NULL,
        expires_boot REAL NOT NULL,
        undo TEXT NOT NULL,
        note TEXT NOT NULL DEFAULT '',
        verified TEXT NOT NULL DEFAULT '[]'
    ) STRICT;
    CREATE INDEX injections_by_lab ON injections (lab, state);
    CREATE TABLE steps (
        injection TEXT NOT NULL REFERENCES injections (id),
        seq INTEGER NOT NULL,
        state TEXT NOT NULL,
        at_wall REAL NOT NULL,
        note TEXT NOT NULL,
        PRIMARY KEY (injection, seq)
    ) STRICT;
    CREATE TABLE lever (
        lab TEXT PRIMARY KEY,
        engaged INTEGER NOT NULL,
        reason TEXT NOT NULL,
        who TEXT NOT NULL,
        at_wall REAL NOT NULL
    ) STRICT;
    CREATE TABLE leases (
        lab TEXT NOT NULL,
        name TEXT NOT NULL,
        holder TEXT NOT NULL,
        pid INTEGER NOT NULL,
        boot TEXT NOT NULL,
        renewed REAL NOT NULL,
        expires REAL NOT NULL,
        PRIMARY KEY (lab, name)
    ) STRICT;
    CREATE TABLE labs (
        lab TEXT PRIMARY KEY,
        engine_url TEXT NOT NULL,
        project TEXT NOT NULL,
        seen_wall REAL NOT NULL
    ) STRICT;
    """
    + AUDIT_TABLE,
    # Version 2
    # runs: Finished experiment runs (runs.py). `why` is the reason for `status`. `journal` is the Chaos Toolkit journal
    #     as JSON, and is unrelated to the injection journal.
    """
    CREATE TABLE runs (
        id TEXT PRIMARY KEY,
        experiment TEXT NOT NULL,
        source TEXT NOT NULL,
        type TEXT NOT NULL,
        scope TEXT NOT NULL,
        max_targets INTEGER NOT NULL,
        status TEXT NOT NULL,
        rollback TEXT NOT NULL,
        why TEXT NOT NULL,
        project TEXT NOT NULL,
        mode TEXT NOT NULL,
        began_wall REAL NOT NULL,
        ended_wall REAL NOT NULL,
        detection_s REAL,
        recovery_s REAL,
        folder TEXT NOT NULL,
        journal TEXT NOT NULL
    ) STRICT;
    CREATE INDEX runs_by_time ON runs (began_wall);
    """,
    # Version 3
    # runs_begun: Written before a run starts, so that unfinished runs can be found (started_runs.py). `broke` is why
    #     the run ended early.
    # campaigns: Batches of runs (campaigns.py). `budget`, `stop_on` and `options` are JSON.
    # campaign_items: One row per attempt at a campaign's run. `axes` (its matrix values) and `raw` (its experiment
    #     definition) are JSON. The budget it used is `spent_s` (cluster time), `bad_s` (time outside the SLO),
    #     `blind_s` (time in which the SLO could not be measured) and `target_s` (fault time of all targets).
    """
    CREATE TABLE runs_begun (
        id TEXT PRIMARY KEY,
        experiment TEXT NOT NULL,
        source TEXT NOT NULL,
        max_targets INTEGER NOT NULL,
        project TEXT NOT NULL,
        mode TEXT NOT NULL,
        lab TEXT NOT NULL,
        owner TEXT NOT NULL,
        began_wall REAL NOT NULL,
        folder TEXT NOT NULL,
        record TEXT NOT NULL,
        pid INTEGER NOT NULL,
        process TEXT NOT NULL,
        boot TEXT NOT NULL,
        broke TEXT NOT NULL DEFAULT ''
    ) STRICT;
    CREATE TABLE campaigns (
        id TEXT PRIMARY KEY,
        title TEXT NOT NULL,
        source TEXT NOT NULL,
        digest TEXT NOT NULL,
        budget TEXT NOT NULL,
        stop_on TEXT NOT NULL,
        options TEXT NOT NULL,
        project TEXT NOT NULL,
        mode TEXT NOT NULL,
        lab TEXT NOT NULL,
        began_wall REAL NOT NULL,
        ended_wall REAL,
        state TEXT NOT NULL,
        reason TEXT NOT NULL DEFAULT ''
    ) STRICT;
    CREATE TABLE campaign_items (
        campaign TEXT NOT NULL REFERENCES campaigns (id),
        seq INTEGER NOT NULL,
        attempt INTEGER NOT NULL,
        name TEXT NOT NULL,
        axes TEXT NOT NULL,
        source TEXT NOT NULL,
        raw TEXT NOT NULL,
        state TEXT NOT NULL,
        reason TEXT NOT NULL DEFAULT '',
        run TEXT NOT NULL DEFAULT '',
        began_wall REAL,
        ended_wall REAL,
        spent_s REAL NOT NULL DEFAULT 0,
        bad_s REAL NOT NULL DEFAULT 0,
        blind_s REAL NOT NULL DEFAULT 0,
        target_s REAL NOT NULL DEFAULT 0,
        PRIMARY KEY (campaign, seq, attempt)
    ) STRICT;
    """,
    # Version 4
    # injections.lands_boot: Until when an unanswered inject call may still take effect, or 0.
    # damages: Corruption found in this database (journal.py). `said` is the error message, `file` is where the corrupt
    #     file was moved, and `acknowledged` is "actor: reason" once a user has checked the cluster.
    """
    ALTER TABLE injections ADD COLUMN lands_boot REAL NOT NULL DEFAULT 0;
    CREATE TABLE damages (
        at_wall REAL NOT NULL,
        file TEXT NOT NULL,
        said TEXT NOT NULL,
        acknowledged TEXT NOT NULL DEFAULT ''
    ) STRICT;
    """,
    # Version 5
    # tickets: Incidents, grouped by cause (tickets.py). `count` is the number of occurrences. `began_wall` and
    #     `over_wall` are the start and end of the latest one, and `over_wall` is NULL while it lasts. `evidence` and
    #     `diagnosis` are JSON.
    # ticket_entries: The history of a ticket. `what` is the event, state or action.
    # reports: The report text of each run, for full-text search (runs.py).
    # watched: The period in which a session monitored a lab (watch_log.py). `components` is JSON.
    """
    CREATE TABLE tickets (
        id TEXT PRIMARY KEY,
        number INTEGER NOT NULL UNIQUE,
        lab TEXT NOT NULL,
        project TEXT NOT NULL,
        mode TEXT NOT NULL,
        component TEXT NOT NULL,
        symptom TEXT NOT NULL,
        severity TEXT NOT NULL,
        state TEXT NOT NULL,
        count INTEGER NOT NULL,
        first_wall REAL NOT NULL,
        last_wall REAL NOT NULL,
        began_wall REAL NOT NULL,
        over_wall REAL,
        evidence TEXT NOT NULL,
        diagnosis TEXT NOT NULL,
        record TEXT NOT NULL,
        injection TEXT NOT NULL,
        run TEXT NOT NULL
    ) STRICT;
    CREATE INDEX tickets_by_cause ON tickets (lab, component, symptom);
    CREATE TABLE ticket_entries (
        number INTEGER PRIMARY KEY,
        ticket TEXT NOT NULL REFERENCES tickets (id),
        seq INTEGER NOT NULL,
        at_wall REAL NOT NULL,
        who TEXT NOT NULL,
        what TEXT NOT NULL,
        text TEXT NOT NULL,
        UNIQUE (ticket, seq)
    ) STRICT;
    CREATE TABLE reports (
        number INTEGER PRIMARY KEY,
        run TEXT NOT NULL UNIQUE,
        experiment TEXT NOT NULL,
        at_wall REAL NOT NULL,
        text TEXT NOT NULL
    ) STRICT;
    CREATE TABLE watched (
        session TEXT PRIMARY KEY,
        lab TEXT NOT NULL,
        mode TEXT NOT NULL,
        components TEXT NOT NULL,
        began_wall REAL NOT NULL,
        until_wall REAL NOT NULL
    ) STRICT;
    INSERT INTO reports SELECT NULL, id, experiment, ended_wall, status || ': ' || why FROM runs;
    """,
    # Version 6
    # repository_events: Events that `watch` passes to the consoles on this machine (watch_news.py).
    # advice: The advisor's questions and answers, with their model cost (advice.py).
    # store_space: Disk space per store, in bytes (watch_log.py). `hour` counts hours since the Unix epoch.
    # drill_attempts: Drill scores (drill_attempts.py).
    # trials: One row per failure mode in a trial (trials.py). `said` is the evidence for `result`.
    """
    CREATE TABLE repository_events (
        number INTEGER PRIMARY KEY,
        name TEXT NOT NULL UNIQUE,
        at_wall REAL NOT NULL,
        repository TEXT NOT NULL,
        kind TEXT NOT NULL,
        text TEXT NOT NULL,
        who TEXT NOT NULL,
        url TEXT NOT NULL
    ) STRICT;
    CREATE INDEX repository_events_by_time ON repository_events (at_wall);
    CREATE TABLE advice (
        number INTEGER PRIMARY KEY,
        at_wall REAL NOT NULL,
        lab TEXT NOT NULL,
        ticket TEXT NOT NULL,
        mode TEXT NOT NULL,
        question TEXT NOT NULL,
        author TEXT NOT NULL,
        text TEXT NOT NULL,
        tokens_in INTEGER NOT NULL,
        tokens_out INTEGER NOT NULL,
        usd REAL NOT NULL
    ) STRICT;
    CREATE INDEX advice_by_ticket ON advice (lab, ticket, number);
    CREATE TABLE store_space (
        lab TEXT NOT NULL,
        store TEXT NOT NULL,
        hour INTEGER NOT NULL,
        capacity REAL NOT NULL,
        available REAL NOT NULL,
        PRIMARY KEY (lab, store, hour)
    ) STRICT;
    CREATE TABLE drill_attempts (
        number INTEGER PRIMARY KEY,
        who TEXT NOT NULL,
        drill TEXT NOT NULL,
        level INTEGER NOT NULL,
        seed INTEGER NOT NULL,
        points INTEGER NOT NULL,
        hints INTEGER NOT NULL,
        seconds REAL NOT NULL,
        answer TEXT NOT NULL,
        at_wall REAL NOT NULL
    ) STRICT;
    CREATE TABLE trials (
        trial INTEGER NOT NULL,
        scenario TEXT NOT NULL,
        at_wall REAL NOT NULL,
        seed INTEGER NOT NULL,
        mode TEXT NOT NULL,
        result TEXT NOT NULL,
        said TEXT NOT NULL,
        PRIMARY KEY (trial, scenario)
    ) STRICT;
    """,
    # Version 7
    # client_minutes: Client metrics per minute (watch_log.py). `minute` counts minutes since the Unix epoch, and
    #     `answer_ms` is the mean latency.
    """
    CREATE TABLE client_minutes (
        lab TEXT NOT NULL,
        minute INTEGER NOT NULL,
        mode TEXT NOT NULL,
        answer_ms REAL NOT NULL,
        operations INTEGER NOT NULL,
        failed INTEGER NOT NULL,
        PRIMARY KEY (lab, minute)
    ) STRICT;
    """,
    # Version 8
    # answer_times: The response time of each service check (watch_log.py).
    """
    CREATE TABLE answer_times (
        at_wall REAL NOT NULL,
        lab TEXT NOT NULL,
        mode TEXT NOT NULL,
        service TEXT NOT NULL,
        answer_ms REAL NOT NULL
    ) STRICT;
    CREATE INDEX answer_times_by_time ON answer_times (at_wall);
    """,
    # Version 9
    # check_keys: Consistency checks whose keys have not been cleaned up yet (check_keys.py). `parts` is the number of
    #     key ranges, or 0 for a TiDB database.
    """
    CREATE TABLE check_keys (
        lab TEXT NOT NULL,
        run TEXT NOT NULL,
        parts INTEGER NOT NULL,
        pid INTEGER NOT NULL,
        process TEXT NOT NULL,
        boot TEXT NOT NULL,
        PRIMARY KEY (lab, run)
    ) STRICT;
    """,
    # Version 10
    # check_keys.cluster: The ID of the cluster that holds the keys.
    "ALTER TABLE check_keys ADD COLUMN cluster TEXT NOT NULL DEFAULT ''",
)
