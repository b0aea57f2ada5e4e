#!/bin/sh
# Starts and drains the node of a pod: `pod.sh start-voter`. A voter keeps its identity on its volume. A worker joins at
# each start and leaves at each stop, so that scaling leaves no members behind.
set -eu

# Only voters have an admin token.
ask_voters() { GREYLAG_TOKEN=$(cat "$WORKER_KEY_FILE") greylag "$@" --server "$VOTERS"; }

case $1 in
  start-voter)
    # A node stays drained across restarts.
    (until greylag node undrain "$GREYLAG_NAME" >/dev/null 2>&1; do sleep 1; done) &
    exec greylag node --hide-token
    ;;
  stop-voter)
    # Nobody could take the roles of a single one.
    [ "$GREYLAG_EXPECT" = 1 ] || greylag node drain "$GREYLAG_NAME" --wait-secs "$DRAIN_SECONDS"
    ;;
  start-worker)
    until GREYLAG_JOIN_TOKEN=$(ask_voters token create --role coordinator --ttl 600); do sleep 2; done
    export GREYLAG_JOIN_TOKEN
    # If the last pod of this name was killed, it is still a member.
    ask_voters node remove "$GREYLAG_NAME" 2>/dev/null || true
    rm -rf "${GREYLAG_DATA_DIR:?}"
    exec greylag node
    ;;
  stop-worker)
    ask_voters node drain "$GREYLAG_NAME" --wait-secs "$DRAIN_SECONDS" || true
    ask_voters node remove "$GREYLAG_NAME"
    ;;
esac
