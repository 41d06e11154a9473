# PostgreSQL with a backup every night, and one of the swarm's state, in one restic repository.
# These are jobs of your own; `swarm volume repository set` does the same without any.
# docs/guide/reference/backup-jobs.md has the commands that deploy it, and those for a restore.

x-restic: &restic
  image: ${RESTIC_IMAGE:-restic/restic:0.18.1}
  entrypoint: [restic, --no-cache, --retry-lock, 10m]
  environment:
    RESTIC_REPOSITORY: ${RESTIC_REPOSITORY:?name the repository, such as s3:https://s3.example.org/bucket}
    RESTIC_PASSWORD_FILE: /run/secrets/restic-password
    AWS_SHARED_CREDENTIALS_FILE: /run/secrets/s3-credentials
    AWS_EC2_METADATA_DISABLED: "true"
  secrets: [restic-password, s3-credentials]

services:
  db:
    image: ${POSTGRES_IMAGE:-postgres:17}
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/db-password
    secrets: [db-password]
    volumes: [data:/var/lib/postgresql/data]
    deploy:
      labels: {swarm.volumes: move}

  backup:
    <<: *restic
    command: [backup, --host, db, /backup]
    deploy:
      mode: replicated-job
      labels: {swarm.volumes.backup: db, swarm.cron: "0 3 * * *"}

  state:
    <<: *restic
    command: [backup, --host, swarm, /backup]
    deploy:
      mode: replicated-job
      labels: {swarm.api: backup, swarm.cron: "30 3 * * *"}

  # It runs only on `docker service update --force`.
  restore:
    <<: *restic
    command: [restore, "latest:/backup", --host, db, --target, /restore]
    deploy:
      mode: replicated-job
      replicas: 0
      restart_policy: {condition: none}
      labels: {swarm.volumes.restore: db}

volumes:
  data:

secrets:
  db-password: {external: true}
  restic-password: {external: true}
  s3-credentials: {external: true}
