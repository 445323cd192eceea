#!/usr/bin/env bash
# Runs one workload on a lone PostgreSQL and on four replicas, and prints throughput and processor time side by side.
# The README explains the arguments and the output. It needs root, for the control groups.
set -euo pipefail
[ $# -ge 3 ] || { echo "usage: $0 STEELDB PREPARE RUN [QUOTA_PERCENT...]" >&2; exit 2; }
[ "$(id -u)" = 0 ] || { echo "run this as root: it creates control groups" >&2; exit 2; }
steeldb=$(realpath "$1") prepare=$2 run=$3
shift 3
programs=$(dirname "$(realpath "$(command -v postgres || printf '%s\n' /usr/lib/postgresql/*/bin/postgres | tail -1)")")
work=$(mktemp -d)
chmod 755 "$work"
roles=(lone replica1 replica2 replica3 replica4 proxy tool)
name=steeldb-$$
if [ -e /sys/fs/cgroup/cgroup.controllers ]; then
    trees=(/sys/fs/cgroup)
else
    mapfile -t trees < <(realpath /sys/fs/cgroup/cpu /sys/fs/cgroup/cpuacct | uniq)
fi

# Moves the calling subshell into the control group of a role.
enter() {
    local tree self=$BASHPID
    for tree in "${trees[@]}"; do echo "$self" >"$tree/$name-$1/cgroup.procs"; done
}

# Gives each database, with its replica, this share of one processor in every 10 ms, or lifts the limit.
limit() {
    local role group
    for role in "${roles[@]:0:5}"; do
        group=${trees[0]}/$name-$role
        if [ -e "$group/cpu.max" ]; then
            if [ "$1" = none ]; then echo max; else echo "$(($1 * 100)) 10000"; fi >"$group/cpu.max"
        else
            echo 10000 >"$group/cpu.cfs_period_us"
            if [ "$1" = none ]; then echo -1; else echo $(($1 * 100)); fi >"$group/cpu.cfs_quota_us"
        fi
    done
}

used_us() {
    local group=${trees[-1]}/$name-$1
    if [ -e "$group/cpuacct.usage" ]; then
        echo $(($(<"$group/cpuacct.usage") / 1000))
    else
        awk '$1 == "usage_usec" { print $2 }' "$group/cpu.stat"
    fi
}

# Lets the slowest replica work off its short backlog, so that all of a run's work is counted.
settle() { sleep 1; }

as_postgres() { (cd / && setpriv --reuid=postgres --regid=postgres --clear-groups "$programs/$1" "${@:2}"); }

tool() { (enter tool && PGHOST=$work/$1 PGPORT=5432 PGUSER=owner PGDATABASE=postgres bash -ec "$2"); }

started=()
finish() {
    set +e
    limit none
    [ ${#started[@]} = 0 ] || kill "${started[@]}"
    wait
    as_postgres pg_ctl stop -D "$work/lone/data" -m immediate >/dev/null
    sleep 1
    for tree in "${trees[@]}"; do rmdir "$tree/$name"-*; done
    rm -rf "$work"
}
trap finish EXIT

for tree in "${trees[@]}"; do for role in "${roles[@]}"; do mkdir "$tree/$name-$role"; done; done
install -d -o postgres "$work/lone"
as_postgres initdb -D "$work/lone/data" --username=owner --auth=trust --locale=C --encoding=UTF8 >/dev/null
options="-k $work/lone -c listen_addresses= -c default_transaction_isolation='repeatable read' -c log_min_messages=fatal"
(enter lone && as_postgres pg_ctl start -D "$work/lone/data" -l "$work/lone/log" -o "$options" >/dev/null)
"$steeldb" init "$work/group" >/dev/null
for member in 1 2 3 4; do
    (enter "replica$member" && RUST_LOG=error,steeldb=info exec "$steeldb" replica "$work/group" "$member") &
    started+=($!)
done
for masters in one all; do
    mkdir "$work/$masters"
    (enter proxy && RUST_LOG=error,steeldb=info exec "$steeldb" proxy "$work/group" \
        --socket "$work/$masters" --masters "$masters") &
    started+=($!)
    for _ in {1..120}; do
        if tool "$masters" "'$programs/psql' -Xqc 'SELECT 1'" >/dev/null 2>&1; then break; fi
        sleep 0.5
    done
done

tool lone "$prepare" >&2 &
preparing=$!
tool one "$prepare" >&2
wait "$preparing"
settle
# No database is left to vacuum its new tables in the middle of a run.
tool lone "'$programs/psql' -Xq -c 'VACUUM ANALYZE' -c CHECKPOINT"
for socket in "$work"/group/postgres-*; do
    "$programs/psql" -Xq -h "$socket" -p 5432 -U owner -d steeldb -c 'VACUUM ANALYZE' -c CHECKPOINT
done

# A first run is not counted: it opens connections, fills caches, and has the first checkpoint write all tables.
for system in lone one all; do tool "$system" "$run" >/dev/null; done
settle

declare -A before
for quota in none "$@"; do
    for system in lone one all; do
        limit "$quota"
        for role in "${roles[@]}"; do before[$role]=$(used_us "$role"); done
        begun=$EPOCHREALTIME
        count=$(tool "$system" "$run")
        ended=$EPOCHREALTIME
        if [ "$system" = lone ]; then shown=(lone tool); else shown=("${roles[@]:1}") && settle; fi
        rate=$(awk "BEGIN { printf \"%.1f\", $count / ($ended - $begun) }")
        [ "$system" != lone ] || lone_rate=$rate
        printf 'quota %-4s %-4s %7s/s, ratio %s; ms of processor each:' "$quota" "$system" "$rate" \
            "$(awk "BEGIN { printf \"%.2f\", $rate / $lone_rate }")"
        for role in "${shown[@]}"; do
            awk "BEGIN { printf \" $role %.2f\", ($(used_us "$role") - ${before[$role]}) / 1000 / $count }"
        done
        echo
    done
done
