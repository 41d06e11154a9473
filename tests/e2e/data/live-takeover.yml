# The stack of the test `start::live_takeover::under_load`. Clients write their results to the directory RESULTS.
version: "3.8"
services:
  web:
    image: 127.0.0.1:5000/nginx:latest
    networks: [front]
    configs: [{ source: text, target: /text }]
    healthcheck: { test: "test -s /text && test -s /run/nginx/nginx.pid", interval: 1s }
    deploy: { replicas: 2, endpoint_mode: dnsrr }
  edge:
    image: 127.0.0.1:5000/nginx:latest
    networks: [front]
    ports: [{ target: 80, published: 8080, mode: host }]
    deploy: { mode: global, endpoint_mode: dnsrr }
  visitor:
    image: 127.0.0.1:5000/glibc-client:latest
    user: root
    networks: [front]
    volumes: ["${RESULTS}:/results"]
    stop_signal: SIGKILL
    entrypoint: [bash, -c, "while :; do echo $$(curl -fsS -m 10 http://web/ 2>&1) >>/results/pages; sleep 0.1; done"]
    deploy: { replicas: 2, endpoint_mode: dnsrr }
  db:
    image: 127.0.0.1:5000/postgres:latest
    networks: [back]
    secrets: [password]
    environment: { POSTGRES_PASSWORD_FILE: /run/secrets/password }
    volumes: ["rows:/var/lib/postgresql/data"]
    deploy: { endpoint_mode: dnsrr }
  writer:
    image: 127.0.0.1:5000/postgres:latest
    networks: [back]
    secrets: [password]
    volumes: ["${RESULTS}:/results"]
    environment: { PGHOST: db, PGUSER: postgres, PGCONNECT_TIMEOUT: "2" }
    stop_signal: SIGKILL
    entrypoint:
      - sh
      - -c
      - |
        export PGPASSWORD=$$(cat /run/secrets/password)
        while :; do
          psql -Atqc "insert into rows default values returning id" >>/results/rows
          sleep 0.1
        done
    deploy: { replicas: 2, endpoint_mode: dnsrr }
networks: { front: {}, back: {} }
volumes: { rows: {} }
secrets: { password: { file: "${RESULTS}/password" } }
configs: { text: { file: "${RESULTS}/password" } }
