#!/bin/sh
# Formats a JuiceFS volume with its metadata in TiKV, and mounts it on ./mnt. See ../README.md.
set -e
meta="tikv://$PD_ENDPOINTS/jfs"
mkdir -p mnt
juicefs format --storage file --bucket "$PWD/objects" "$meta" example
# Without caches, the verify command reads from TiKV instead of from the kernel.
exec juicefs mount --no-usage-report --no-agent --cache-size 0 --attr-cache 0 --entry-cache 0 --dir-entry-cache 0 \
    --backup-meta 0 "$meta" mnt
