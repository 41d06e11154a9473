# PostgreSQL that survives the loss of any one of three nodes. Clients connect to `db` as the user `postgres`.
#   echo "DB_PASSWORD=$(openssl rand -hex 16)" >.env
#   swarm deploy
name: patroni

x-member: &member
  build: image
  restart: always
  deploy:
    replicas: 3
    placement: { max_replicas_per_node: 1 }

services:
  db:
    <<: *member
    hostname: "db{{.Task.Slot}}"
    command: [with-password, patroni, /etc/patroni.yml]
    environment:
      PATRONI_NAME: "db{{.Task.Slot}}"
      PATRONI_RESTAPI_CONNECT_ADDRESS: "db{{.Task.Slot}}:8008"
      PATRONI_POSTGRESQL_CONNECT_ADDRESS: "db{{.Task.Slot}}:5432"
    labels:
      # The name `db` leads to the member that answers this with 200.
      swarm.primary.http: 8008/primary
      # An update waits until PostgreSQL runs in a member before it stops the next one.
      swarm.ready.http: 8008/health
      # All members have the same data, so a backup takes one that is alive.
      swarm.backup.slots: any
    networks: [default, election]
    secrets: [password]
    volumes: ["db:/data"]
    shm_size: 128m
    stop_grace_period: 1m

  # The members of `db` elect their primary here.
  etcd:
    <<: *member
    hostname: "etcd{{.Task.Slot}}"
    command: [etcd]
    environment:
      ETCD_NAME: "etcd{{.Task.Slot}}"
      ETCD_DATA_DIR: /data/etcd
      ETCD_INITIAL_CLUSTER: etcd1=http://etcd1:2380,etcd2=http://etcd2:2380,etcd3=http://etcd3:2380
      ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
      ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: "http://etcd{{.Task.Slot}}:2380"
      ETCD_ADVERTISE_CLIENT_URLS: "http://etcd{{.Task.Slot}}:2379"
      ETCD_AUTO_COMPACTION_RETENTION: 1h
    labels:
      swarm.ready.http: 2379/health
    networks: [election]
    volumes: ["etcd:/data"]

networks:
  # etcd asks for no password, so applications stay off its network.
  election:

volumes:
  db: { name: "${COMPOSE_PROJECT_NAME}_db-{{.Task.Slot}}" }
  etcd: { name: "${COMPOSE_PROJECT_NAME}_etcd-{{.Task.Slot}}" }

secrets:
  password:
    environment: DB_PASSWORD
