"""Example panics, and the messages that they should produce."""

from pathlib import Path

SAMPLES = Path(__file__).parents[1] / "records" / "crashes"
SNAPSHOT_PANIC = (SAMPLES / "snapshot-panic.log").read_text()
SNAPSHOT_WORDS = "failed to get snapshot after 5 times (raft.rs:701)"
GO_PANIC = """panic: assignment to entry in nil map [recovered]
\tpanic: assignment to entry in nil map

goroutine 7 [running]:
panic({0x2c1e0a0?, 0x3a6b5d0?})
\t/usr/local/go/src/runtime/panic.go:785 +0x132
github.com/tikv/pd/server.(*Server).campaignLeader(0xc000a3e000)
\t/workspace/pd/server/server.go:1712 +0x64
created by github.com/tikv/pd/server.(*Server).startServerLoop in goroutine 1
\t/workspace/pd/server/server.go:640 +0x105
"""
GO_WORDS = "assignment to entry in nil map (server.go:1712)"
