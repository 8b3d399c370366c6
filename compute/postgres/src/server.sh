# Starts the server of a managed database. Every step can be repeated after a crash.
set -eu
umask 077
# Process 1 ignores the signals that it does not handle.
trap 'exit 1' INT TERM
state=/stead/data
wal=/stead/wal/$STEAD_LINEAGE
password=$STEAD_PASSWORD
unset STEAD_PASSWORD

# Replaces a file of the volume atomically.
record() {
    echo "$2" > "$state/$1.new"
    sync "$state/$1.new"
    mv "$state/$1.new" "$state/$1"
    sync "$state"
}

recorded() {
    cat "$state/$1" 2> /dev/null || true
}

# Code point order does not depend on the C library, so indexes stay valid on every node and after its upgrades.
create_cluster() {
    rm -rf "$PGDATA.new"
    initdb -D "$PGDATA.new" -U postgres -A trust -E UTF8 --locale=C --lc-ctype=C.UTF-8 --data-checksums \
        --no-sync --no-instructions > /dev/null
    sync -f "$state"
    mv "$PGDATA.new" "$PGDATA"
    sync "$state"
}

# The volume is a new copy of another. PostgreSQL removes the signal file when it has reached the target.
begin_lineage() {
    rm -f "$PGDATA/recovery.signal" "$PGDATA/standby.signal"
    if [ -n "$STEAD_TARGET" ]; then : > "$PGDATA/recovery.signal"; fi
    sync "$PGDATA"
    record lineage "$STEAD_LINEAGE"
}

# Recovers the data, and gives the owner and its database their name and password. No client can connect yet.
set_up() {
    postgres "$@" -c listen_addresses= -c hot_standby=off -c archive_mode=off -c log_statement=none \
        -c log_min_error_statement=panic -c log_min_duration_statement=-1 \
        -c "restore_command=gzip -dc $wal-restore-%f.gz > %p 2> /dev/null" \
        -c "recovery_target_time=$STEAD_TARGET" -c recovery_target_timeline=current \
        -c recovery_target_action=promote &
    server=$!
    trap 'kill -INT $server; wait $server; exit 1' INT TERM
    until grep -qs '^ready' "$PGDATA/postmaster.pid"; do
        kill -0 $server 2> /dev/null
        sleep 0.05
    done
    until psql -XAtc select > /dev/null 2>&1; do
        kill -0 $server 2> /dev/null
        sleep 0.5
    done
    PGOPTIONS='-c default_transaction_read_only=off' \
        psql -Xq -v ON_ERROR_STOP=1 -v "old=$(recorded name)" -v "new=$STEAD_DATABASE" << EOF
select format('alter role %I rename to %I', :'old', :'new')
    from pg_roles where rolname = :'old' and :'new' not in (select rolname from pg_roles) \\gexec
select format('alter database %I rename to %I', :'old', :'new')
    from pg_database where datname = :'old' and :'new' not in (select datname from pg_database) \\gexec
select format('create role %I', :'new') where :'new' not in (select rolname from pg_roles) \\gexec
set password_encryption = 'scram-sha-256';
alter role :"new" login superuser password '$password';
select format('create database %I owner %I', :'new', :'new')
    where :'new' not in (select datname from pg_database) \\gexec
EOF
    kill -INT $server
    wait $server
    trap 'exit 1' INT TERM
    record name "$STEAD_DATABASE"
    record revision "$STEAD_REVISION"
}

[ -d "$PGDATA" ] || create_cluster
# Only one container has the volume, and process ids repeat between containers.
rm -f "$PGDATA/postmaster.pid"
[ "$(recorded lineage)" = "$STEAD_LINEAGE" ] || begin_lineage

printf '%s\n' 'local all all trust' 'host all all all scram-sha-256' 'host replication all all scram-sha-256' \
    > /tmp/pg_hba.conf
set -- "$@" -c port=5432 -c unix_socket_directories=/tmp -c hba_file=/tmp/pg_hba.conf -c fsync=on \
    -c full_page_writes=on -c recovery_init_sync_method=syncfs
[ "$(recorded revision)" = "$STEAD_REVISION" ] || set_up "$@"

# The rename keeps a fenced server from truncating a segment that its successor has archived.
partial=$wal-%f.$(date +%s).tmp
exec postgres "$@" -c 'listen_addresses=*' -c archive_mode=on \
    -c "archive_command=gzip -1 < %p > $partial && sync $partial && mv $partial $wal-%f.gz" \
    -c tcp_keepalives_idle=15 -c tcp_keepalives_interval=5 -c tcp_keepalives_count=3
