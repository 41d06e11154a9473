# Every key that the client sends, up to version 3.9, which CLI 20.10 reads. `newer-keys.yml` has the others.
version: "3.9"

services:
  all:
    image: alpine:latest
    entrypoint: [sh, -c]
    command: ['trap "echo stopped >/data/signal; exit" USR1; sleep 1000 & wait']
    hostname: "all-{{.Task.Slot}}"
    user: "1000:2000"
    working_dir: /var/www
    env_file: settings.env
    environment: { OVERRIDDEN: key, NUMBER: 1.5, EMPTY: "", UNSET: }
    labels: { of: container }
    init: true
    tty: true
    stdin_open: true
    read_only: true
    isolation: default
    stop_signal: SIGUSR1
    stop_grace_period: 20s
    cap_add: [NET_ADMIN, sys_time]
    cap_drop: [ALL]
    sysctls: { net.core.somaxconn: 77, net.ipv4.tcp_syncookies: "0" }
    ulimits:
      nofile: { soft: 500, hard: 600 }
      nproc: 700
      core: 0
      memlock: 65536
    dns: 10.77.0.250
    dns_search: [one.test, two.test]
    extra_hosts: { db: 10.1.2.3, six: "fd00::1", gateway: host-gateway, cache: 10.1.2.4 }
    healthcheck:
      test: test -e /run/secrets/password
      interval: 200ms
      timeout: 20s
      retries: 5
      start_period: 1ms
    logging:
      driver: json-file
      options: { max-size: 1m, max-file: "2" }
    networks:
      back: { aliases: [everything] }
      front:
    ports:
      - "8080:80"
      - "8090-8091:90-91/udp"
      - "70"
      - { target: 81, published: 8081, protocol: tcp, mode: host }
    secrets:
      - password
      - { source: password, target: /etc/key, uid: "1000", gid: "3", mode: 0400 }
    configs:
      - { source: template, target: /etc/template }
    volumes:
      - data:/data
      - /anonymous
      - { type: volume, source: empty, target: /root, read_only: true, volume: { nocopy: true } }
      - { type: bind, source: ., target: /bound, read_only: true, consistency: cached, bind: { propagation: rprivate } }
      - { type: tmpfs, target: /scratch, tmpfs: { size: 1048576 } }
    deploy:
      replicas: ${REPLICAS:-1}
      endpoint_mode: vip
      labels: [of=service]
      placement:
        constraints: [node.role == manager]
        preferences: [{ spread: node.labels.zone }]
        max_replicas_per_node: 1
      resources:
        limits: { cpus: "0.5", memory: 64M, pids: 50 }
        reservations: { cpus: "0.01", memory: 16M }
      restart_policy: { condition: on-failure, delay: 1s, max_attempts: 3, window: 1m }
      update_config:
        { parallelism: 2, delay: 1s, failure_action: rollback, monitor: 1s, max_failure_ratio: 0.25, order: stop-first }
      rollback_config:
        { parallelism: 0, delay: 2s, failure_action: continue, monitor: 2s, max_failure_ratio: 0.5, order: start-first }

  # The client drops these keys, except for `restart`.
  ignored:
    image: alpine:latest
    command: sleep 1000
    stop_signal: SIGKILL
    restart: on-failure:2
    build: .
    container_name: name
    depends_on: [all]
    devices: [/dev/null:/dev/other]
    domainname: example.test
    expose: ["80"]
    links: [all]
    network_mode: host
    pid: host
    privileged: true
    security_opt: [seccomp:unconfined]
    shm_size: 1m
    tmpfs: /run
    healthcheck: { disable: true }
    logging: { options: { max-size: 1m } }
    networks: [back]
    deploy: { replicas: "${REPLICAS:-1}", endpoint_mode: dnsrr }

  # No node of the tests can run these tasks.
  elsewhere:
    image: alpine:latest
    credential_spec: { file: account.json }
    deploy:
      mode: global
      placement: { constraints: [node.platform.os == windows] }
      resources:
        reservations:
          generic_resources: [{ discrete_resource_spec: { kind: gpu, value: 2 } }]

networks:
  front:
    name: named-front
    attachable: true
    labels: { of: network }
    driver: overlay
    driver_opts: { com.docker.network.driver.mtu: 1300 }
  back:
    internal: true
    ipam: { driver: default, config: [{ subnet: 10.9.0.0/24 }] }

volumes:
  data:
    driver: local
    driver_opts: { type: none, o: bind, device: "${DATA}" }
    labels: { of: volume }
  empty:

secrets:
  password: { file: password.txt, labels: { of: secret } }

configs:
  template: { file: template.txt, name: named-template, template_driver: golang, labels: { of: config } }
