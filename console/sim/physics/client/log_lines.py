"""Formats the client-go log lines in go-ycsb's output. The wording is taken from the recordings in tests/records/."""

_MODULE_PATH = "github.com/tikv/client-go/v2"
_STACK_TRACE = f"\\n{_MODULE_PATH}/internal/client.sendBatchRequest\\n\\tinternal/client/client_batch.go:789"
CONNECTION_RESET = "error reading from server: read tcp {me}->{ip}:20160: read: connection reset by peer"
TIMED_OUT = "error reading from server: read tcp {me}->{ip}:20160: read: connection timed out"
KEEPALIVE_FAILED = "keepalive ping failed to receive ACK within timeout"
DEADLINE_EXCEEDED = "rpc error: code = DeadlineExceeded desc = context deadline exceeded"


def format_unavailable(text: str) -> str:
    """Format a gRPC `Unavailable` error the way Go prints it."""
    return f"rpc error: code = Unavailable desc = {text}"


def format_dial_error(text: str) -> str:
    return format_unavailable(f'connection error: desc = \\"transport: Error while dialing: dial tcp{text}\\"')


def format_refused(ip: str) -> str:
    """Format the error for a refused connection (RST to the SYN)."""
    return format_dial_error(f" {ip}:20160: connect: connection refused")


def format_no_host(name: str) -> str:
    """Format the error for a failed lookup in Docker's embedded DNS."""
    return format_dial_error(f": lookup {name} on 127.0.0.11:53: no such host")


def format_health_error(address: str, error: str) -> str:
    """Format a failed health check. The client checks an unreachable store every second."""
    return f'[INFO] [region_cache.go:2524] ["[health check] check health error"] [store={address}] [error="{error}"]'


def format_refill(store: int, address: str, error: str) -> str:
    """Format the log line for invalidating a store's entries in the region cache."""
    return (
        f'[INFO] [region_request.go:794] ["mark store\'s regions need be refill"] [id={store}] [addr={address}] '
        f'[error="{error}"] [errorVerbose="{error}{_STACK_TRACE}"]'
    )


def format_recreate_failure(address: str, error: str = "") -> str:
    tail = f'[error="{error}"]' if error else "[]"
    return (
        f'[INFO] [client_batch.go:581] ["batchRecvLoop re-create streaming fail"] [target={address}] '
        f"[forwardedHost=] {tail}"
    )


def format_recreated(address: str) -> str:
    message = '["batchRecvLoop re-create streaming success"]'
    return f"[INFO] [client_batch.go:573] {message} [target={address}] [forwardedHost=]"


def format_no_connections(address: str) -> str:
    return f'[WARN] [client_batch.go:365] ["no available connections"] [target={address}]'


def format_reachable(store: int) -> str:
    """Format the log line for a store that passes its health check again."""
    return f'[INFO] [region_cache.go:2437] ["[health check] store became reachable"] [storeID={store}]'


def format_exhausted_backoff(region: int) -> str:
    """Format the log line for an operation that exhausted its backoff budget (docs/facts/tikv.md 4.4)."""
    return (
        '[WARN] [backoff.go:158] ["regionMiss backoffer.maxSleep 40000ms is exceeded, errors:\\nno leader, '
        f'ctx: region ID: {region}"]'
    )


def format_pd_switch(new_leader: str, old_leader: str) -> str:
    old_url = f"http://{old_leader}:2379" if old_leader else ""
    return (
        f'[INFO] [base_client.go:350] ["[pd] switch leader"] [new-leader=http://{new_leader}:2379] '
        f"[old-leader={old_url}]"
    )


def format_pd_member_error(name: str, silent: bool) -> str:
    """Format the log line for an unreachable PD member: a timeout if `silent`, otherwise a failed DNS lookup."""
    lookup = f"lookup {name} on 127.0.0.11:53: no such host"
    error = (
        DEADLINE_EXCEEDED
        if silent
        else format_unavailable(f'connection error: desc = \\"transport: Error while dialing: dial tcp: {lookup}\\"')
    )
    return (
        f'[INFO] [base_client.go:275] ["[pd] cannot update member from this address"] [address=http://{name}:2379] '
        f'[error="[PD:client:ErrClientGetMember]error:{error} target:{name}:2379 status:TRANSIENT_FAILURE"]'
    )


def format_no_cluster_id() -> str:
    """Format the log line for a startup at which no PD member is reachable."""
    error = "[PD:client:ErrClientGetLeader]get leader from all members failed"
    return f'[ERROR] [base_client.go:146] ["[pd] failed to get cluster id"] [error="{error}"]'


def format_tso_error(name: str) -> str:
    return (
        f'[ERROR] [client.go:847] ["[pd] getTS error"] [dc-location=global] [stream-addr=http://{name}:2379] '
        '[error="[PD:client:ErrClientGetTSO]rpc error: code = Unavailable desc = error reading from server: EOF"]'
    )


def format_tso_timeout() -> str:
    message = '["[pd] tso request is canceled due to timeout"] [dc-location=global]'
    return f'[ERROR] [client.go:593] {message} [error="[PD:client:ErrClientGetTSOTimeout]get TSO timeout"]'


def format_slow_tso(seconds: float) -> str:
    return f'[WARN] [pd.go:152] ["get timestamp too slow"] ["cost time"={seconds:.9f}s]'
