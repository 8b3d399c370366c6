# Starts the server of a managed database. Every step can be repeated after a crash.
set -eu
umask 077
# Process 1 ignores the signals that it does not handle.
trap 'exit 1' INT TERM
state=/stead/data
wal=/stead/wal/$STEAD_LINEAGE
password=$STEAD_PASSWORD
unset STEAD_PASSWORD
# The node keeps the roles' current passwords here. See passwords.rs for the format.
saved=/stead/wal/passwords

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
    # Every byte of WAL and every request is replicated. These defaults reduce both.
    echo 'wal_sync_method = open_datasync' >> "$PGDATA.new/postgresql.conf"
    if postgres -D "$PGDATA.new" -c wal_compression=lz4 -C wal_compression > /dev/null 2>&1; then
        echo 'wal_compression = lz4' >> "$PGDATA.new/postgresql.conf"
    fi
    sync -f "$state"
    mv "$PGDATA.new" "$PGDATA"
    sync "$state"
}

# The volume is a new copy of another. PostgreSQL removes the signal file when it has reached the target.
begin_lineage() {
    # Inherited slots have no clients, and would retain WAL for ever.
    rm -rf "$PGDATA/recovery.signal" "$PGDATA/standby.signal" "$state/recovery.log" "$PGDATA"/pg_replslot/*
    if [ -n "$STEAD_TARGET" ]; then : > "$PGDATA/recovery.signal"; fi
    if [ -e /stead/settings.conf ]; then cat /stead/settings.conf > "$PGDATA/postgresql.auto.conf"; fi
    : > "$state/copied"
    sync -f "$state"
    record lineage "$STEAD_LINEAGE"
}

# Prints the last match of a pattern in the log of the recovery.
logged() {
    sed -n "s/.*$1.*/\\1/p" "$state/recovery.log" 2> /dev/null | tail -n 1
}

# Prints the transaction that ended exactly at the target.
target_transaction() {
    logged "recovery stopping before [a-z]* of transaction \\([0-9]*\\), time $STEAD_TARGET"
}

# Replays the WAL up to the first commit at or after the target, and stops before it.
replay() {
    postgres "$@" -c "recovery_target_time=$STEAD_TARGET" -c recovery_target_inclusive=off \
        -c recovery_target_action=shutdown 2>&1 | tee "$state/recovery.log" &
    wait $!
    sync "$state/recovery.log"
    grep -q 'recovery stopping before' "$state/recovery.log"
}

# DROP DATABASE deletes the files before it commits, so a replay that ends just before that commit includes it.
check_recovery() {
    if [ -n "$STEAD_TARGET" ] && [ "$(recorded recovered)" != "$STEAD_LINEAGE" ] && [ -z "$(target_transaction)" ] &&
        [ -n "$(psql -XAtc 'select 1 from pg_database where datconnlimit = -2')" ]; then
        last=$(logged '[Ll]ast completed transaction was at log time \(.*\)+00')
        last=$(printf '%s\n' "${last:+$(echo "$last" | tr ' ' T)Z}" "$STEAD_BASE" | LC_ALL=C sort | tail -n 1)
        echo "stead: the next transaction drops a database; to stop before it, use --at $last"
        exit 1
    fi
    record recovered "$STEAD_LINEAGE"
}

run_sql() {
    PGOPTIONS='-c default_transaction_read_only=off' psql -Xq -v ON_ERROR_STOP=1 "$@"
}

# An earlier state has earlier passwords, which may have been replaced because they leaked.
# The saved ones apply, unless the replay has passed the time at which they were saved.
keep_passwords() {
    run_sql -v "target=$STEAD_TARGET" -v "since=$(sed -n 3p "$saved")" << EOF
\\set saved \`sed -n 2p $saved\`
select format('alter role %I password %L', key, value) from json_each_text(:'saved') join pg_authid on rolname = key
    where value is distinct from rolpassword
    and coalesce(nullif(:'target', '')::timestamptz <= to_timestamp(:since), true) \\gexec
EOF
    record password "$(sed -n 1p "$saved")"
}

# Stead's password is set once, so that a password from the owner's ALTER ROLE stays.
set_password() {
    if [ -e "$state/copied" ] && [ -s "$saved" ]; then
        keep_passwords
    elif [ -e "$state/copied" ] && [ -z "$STEAD_PASSWORD_ID" ]; then
        # Nothing tells which of Stead's passwords this copy has.
        record password unknown
    fi
    if [ "$(recorded password)" != "$STEAD_PASSWORD_ID" ] || [ "$(recorded name)" != "$STEAD_DATABASE" ]; then
        run_sql -v "new=$STEAD_DATABASE" << EOF
set password_encryption = 'scram-sha-256';
alter role :"new" password '$password';
EOF
        record password "$STEAD_PASSWORD_ID"
    fi
}

# Recovers the data, and gives the owner and its database their name and password. No client can connect yet.
set_up() {
    if [ "$STEAD_RESET" = "$STEAD_REVISION" ] && [ -s "$PGDATA/postgresql.auto.conf" ]; then
        mv "$PGDATA/postgresql.auto.conf" "$PGDATA/postgresql.auto.conf.old"
    fi
    set -- "$@" -c listen_addresses= -c hot_standby=off -c archive_mode=off -c log_statement=none \
        -c log_min_error_statement=panic -c log_min_duration_statement=-1 -c recovery_target_timeline=current \
        -c "restore_command=gzip -dc $wal-restore-%f.gz > %p 2> /dev/null"
    if [ -e "$PGDATA/recovery.signal" ]; then
        set -- "$@" -c lc_messages=C -c timezone=UTC -c log_checkpoints=on -c log_min_messages=warning \
            -c log_destination=stderr -c logging_collector=off
        grep -qs 'recovery stopping before' "$state/recovery.log" || replay "$@"
        transaction=$(target_transaction)
        target=${transaction:+recovery_target_xid=$transaction}
        mkfifo /tmp/log
        tee -a "$state/recovery.log" < /tmp/log &
        postgres "$@" -c "${target:-recovery_target_time=$STEAD_TARGET}" -c recovery_target_action=promote \
            > /tmp/log 2>&1 &
    else
        postgres "$@" &
    fi
    server=$!
    trap 'kill -INT $server; wait $server; exit 1' INT TERM
    until grep -qs '^ready' "$PGDATA/postmaster.pid"; do
        kill -0 $server 2> /dev/null
        sleep 0.05
    done
    check_recovery
    run_sql -v "old=$(recorded name)" -v "new=$STEAD_DATABASE" << EOF
select format('alter role %I rename to %I', :'old', :'new')
    from pg_roles where rolname = :'old' and :'new' not in (select rolname from pg_roles) \\gexec
select format('alter database %I rename to %I', :'old', :'new')
    from pg_database where datname = :'old' and :'new' not in (select datname from pg_database) \\gexec
select format('create role %I', :'new') where :'new' not in (select rolname from pg_roles) \\gexec
alter role :"new" login superuser;
select format('create database %I owner %I', :'new', :'new')
    where :'new' not in (select datname from pg_database) \\gexec
EOF
    set_password
    kill -INT $server
    wait $server
    trap 'exit 1' INT TERM
    rm -f "$state/copied"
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
    -c full_page_writes=on -c recovery_init_sync_method=syncfs -c restart_after_crash=off
[ "$(recorded revision)" = "$STEAD_REVISION" ] || set_up "$@"

# The rename keeps a fenced server from truncating a segment that its successor has archived.
partial=$wal-%f.$(date +%s).tmp
exec postgres "$@" -c 'listen_addresses=*' -c archive_mode=on \
    -c "archive_command=gzip -1 < %p > $partial && sync $partial && mv $partial $wal-%f.gz" \
    -c tcp_keepalives_idle=15 -c tcp_keepalives_interval=5 -c tcp_keepalives_count=3
