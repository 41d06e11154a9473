scope: db
etcd3:
  hosts: [etcd1:2379, etcd2:2379, etcd3:2379]
restapi:
  listen: 0.0.0.0:8008

postgresql:
  listen: 0.0.0.0:5432
  data_dir: /data/postgresql
  pgpass: /tmp/pgpass
  parameters:
    unix_socket_directories: /tmp
    # Commits on a new primary wait for the replica, whose first attempt to follow it usually comes too early.
    wal_retrieve_retry_interval: 500ms
  pg_hba:
    - local all all trust
    - host all all all scram-sha-256
    - host replication replicator all scram-sha-256

# Only the first start reads this. Later, use `patronictl edit-config`.
bootstrap:
  initdb: [data-checksums]
  dcs:
    # A lost primary is replaced after this many seconds. Patroni allows no less.
    ttl: 20
    loop_wait: 2
    retry_timeout: 6
    # A commit returns only once a second member has it, and only that member can take over.
    synchronous_mode: true
    synchronous_mode_strict: true
    postgresql:
      # A former primary drops what it could not replicate, and returns as a replica.
      use_pg_rewind: true
