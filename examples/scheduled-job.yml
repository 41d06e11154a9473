# A job that dumps the database of database.yml every night, and keeps one dump for each day of the week.
#
#   docker node update --label-add dumps=true NODE
#   docker stack deploy -c scheduled-job.yml nightly
version: "3.8"

services:
  dump:
    image: postgres:17
    # A failed dump must not replace a good one, so the file gets its name last. `$$` stands for `$`.
    command:
      - sh
      - -ec
      - |
        export PGPASSWORD="$$(cat /run/secrets/db-password)"
        pg_dump --host db_postgres --username postgres --file /dumps/incomplete
        mv /dumps/incomplete /dumps/$$(date +%A).sql
    secrets: [db-password]
    networks: [db_default]
    volumes:
      - dumps:/dumps
    deploy:
      mode: replicated-job
      restart_policy: {condition: on-failure, delay: 1m, max_attempts: 3}
      placement:
        constraints: [node.labels.dumps==true]
      labels:
        swarm.cron: 30 2 * * *
        swarm.cron.timezone: UTC

volumes:
  dumps:

networks:
  db_default: {external: true}

secrets:
  db-password: {external: true}
