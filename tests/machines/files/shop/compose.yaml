# The project of the scenario `site`: a page that shows a table, and the jobs that back up and restore its database.
services:
  web:
    build:
      dockerfile_inline: |
        FROM localhost/postgres
        COPY orders /www/cgi-bin/
    command: [httpd, -f, -p, "8080", -h, /www]
    stop_signal: KILL
    depends_on: [db]
    labels: {swarm.http: shop.test, swarm.http.port: 8080}
    deploy: {replicas: 2}

  db:
    build:
      dockerfile_inline: |
        FROM localhost/postgres
        RUN echo host all all all trust >>/var/lib/postgresql/data/pg_hba.conf
    command: [postgres, -h, "*"]
    volumes: [data:/var/lib/postgresql/data]
    deploy:
      placement: {constraints: [node.hostname == machine]}

  backup:
    build: {dockerfile_inline: FROM localhost/busybox}
    command:
      - sh
      - -ec
      - tar -czf /tmp/all -C /backup .; base64 /tmp/all >/tmp/text; wget -O - --post-file /tmp/text ${STORE}/cgi-bin/append?backup
    deploy:
      mode: replicated-job
      labels: {swarm.volumes.backup: db, swarm.cron: "0 3 1 1 *"}

  restore:
    build: {dockerfile_inline: FROM localhost/busybox}
    command: [sh, -c, "wget -O - ${STORE}/backup | base64 -d | tar -xz -C /restore"]
    deploy:
      mode: replicated-job
      replicas: 0
      restart_policy: {condition: none}
      labels: {swarm.volumes.restore: db}

volumes:
  data:
