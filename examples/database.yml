# PostgreSQL, whose data follows it to another node when its node is drained.
#
#   openssl rand -hex 16 | docker secret create db-password -
#   docker stack deploy -c database.yml db
version: "3.8"

services:
  postgres:
    image: postgres:17
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/db-password
    secrets: [db-password]
    volumes:
      - data:/var/lib/postgresql/data
    stop_grace_period: 1m
    deploy:
      labels:
        # If the node is down, the task waits for it instead of starting elsewhere with an empty volume.
        swarm.volumes: move
        swarm.ready.command: pg_isready --host 127.0.0.1 --username postgres

volumes:
  data:

secrets:
  db-password: {external: true}
