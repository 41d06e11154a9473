# Has every key that the translation emits. requests.json is what "docker stack deploy" 28.2 sends for it.
# Each file of a secret or config contains its own name.
configs:
  conf:
    file: conf
    name: shop_conf
    template_driver: golang
  full-pub-23f0da0f:
    file: pub
  outer:
    external: true
    name: outer
networks:
  back:
    internal: true
    ipam:
      config:
        - subnet: "10.77.0.0/24"
      driver: default
    name: a-back
  default:
    name: shop_default
  front:
    attachable: true
    driver_opts:
      com.docker.network.driver.mtu: "1400"
    labels:
      a: b
    name: shop_front
  network_mode.host:
    external: true
    name: host
  network_mode.none:
    external: true
    name: none
  outer:
    external: true
    name: outer
secrets:
  full-priv-0f0fa9c6:
    file: priv
  outer:
    external: true
    name: outer
  token:
    file: token
    labels:
      a: b
    name: shop_token
    template_driver: golang
  vault:
    driver: vault
    driver_opts:
      a: b
    name: shop_vault
services:
  agent:
    cap_add:
      - ALL
      - chown
    cap_drop:
      - all
    deploy:
      endpoint_mode: dnsrr
      mode: global
      restart_policy:
        condition: on-failure
        max_attempts: 2
      update_config:
        failure_action: rollback
    dns_search:
      - a.test
    healthcheck:
      disable: true
    image: "localhost:1/app:1"
    init: false
    logging:
      options:
        max-file: "2"
    networks:
      network_mode.host: {}
    volumes:
      - source: "group:disks"
        target: /group
        type: cluster
      - source: outer
        target: /disk
        type: cluster
  full:
    cap_add:
      - net_admin
      - CAP_CHOWN
    cap_drop:
      - chown
      - mknod
    command:
      - "sleep 1000"
    configs:
      - source: conf
      - source: outer
        target: /etc/outer
      - mode: 292
        source: full-pub-23f0da0f
        target: /pub
    deploy:
      labels:
        swarm.deploy.group: shop_data
        swarm.volumes: keep
        team: a
      mode: replicated
      placement:
        constraints:
          - node.role==manager
          - service.labels.swarm.deploy.group==shop_data
        max_replicas_per_node: 2
        preferences:
          - spread: node.labels.zone
      replicas: 2
      resources:
        limits:
          cpus: "0.1"
          memory: "67108864"
          pids: 50
        reservations:
          cpus: "0.05"
          generic_resources:
            - discrete_resource_spec:
                kind: ssd
                value: 2
          memory: "33554432"
      restart_policy:
        condition: any
        delay: "1s"
        max_attempts: 3
        window: "1m0s"
      rollback_config:
        delay: "1s"
      update_config:
        delay: "2s"
        failure_action: pause
        max_failure_ratio: 0.3
        monitor: "3s"
        order: start-first
        parallelism: 0
    dns:
      - "10.0.0.3"
      - "10.0.0.2"
    dns_search:
      - b.test
      - a.test
    entrypoint:
      - sh
      - "-c"
    environment:
      A: "1"
      A1: "$$x {{\"{{\"}}y}}"
      EMPTY: ""
    extra_hosts:
      - "gate:host-gateway"
      - "one:10.0.0.1"
      - "six:::1"
    healthcheck:
      interval: "1s"
      retries: 4
      start_interval: "500ms"
      start_period: "3s"
      test:
        - CMD-SHELL
        - "true"
      timeout: "2s"
    hostname: host-name
    image: "localhost:1/app:1"
    init: true
    labels:
      own: "yes"
    logging:
      driver: json-file
      options:
        max-size: "1m"
    networks:
      back:
        aliases:
          - host-name
      front:
        aliases:
          - host-name
          - www
      outer:
        aliases:
          - host-name
    ports:
      - protocol: udp
        published: 8081
        target: 81
      - protocol: tcp
        published: 8080
        target: 80
      - protocol: tcp
        target: 90
      - mode: host
        protocol: tcp
        published: 7000
        target: 91
    read_only: true
    secrets:
      - source: token
        target: /run/secrets/token
      - gid: "2"
        mode: 256
        source: outer
        target: other
        uid: "1"
      - source: vault
        target: /run/secrets/vault
      - gid: "0"
        mode: 256
        source: full-priv-0f0fa9c6
        target: /priv
        uid: "0"
    stdin_open: true
    stop_grace_period: "1m1.5s"
    stop_signal: KILL
    sysctls:
      net.core.somaxconn: "1024"
    tty: true
    ulimits:
      core:
        hard: 0
        soft: 0
      nofile:
        hard: 2000
        soft: 1000
      nproc:
        hard: 100
        soft: 100
    user: "1:2"
    volumes:
      - target: /run
        type: tmpfs
      - read_only: true
        target: /scratch
        tmpfs:
          size: 1048576
        type: tmpfs
      - source: data
        target: /data
        type: volume
      - source: memory
        target: /memory
        type: volume
        volume:
          nocopy: true
      - read_only: true
        source: outer
        target: /outer
        type: volume
      - target: /anonymous
        type: volume
        volume:
          nocopy: true
      - read_only: true
        source: /etc/localtime
        target: /etc/localtime
        type: bind
      - bind:
          propagation: rslave
        source: /tmp
        target: /host
        type: bind
      - target: /dev/shm
        tmpfs:
          size: 104857600
        type: tmpfs
    working_dir: /tmp
  job:
    cap_add:
      - kill
    cap_drop:
      - ALL
    deploy:
      labels:
        swarm.rerun: on-change
      mode: replicated-job
      replicas: 2
      restart_policy:
        condition: none
    image: "localhost:1/app:1"
    networks:
      network_mode.none: {}
  plain:
    deploy:
      mode: replicated
      replicas: 1
      restart_policy:
        condition: on-failure
      update_config:
        failure_action: rollback
    image: "localhost:1/app:1"
    networks:
      default: {}
  sweep:
    deploy:
      labels:
        swarm.rerun: on-change
      mode: global-job
      restart_policy:
        condition: none
    image: "localhost:1/app:1"
    networks:
      default: {}
volumes:
  data:
    labels:
      a: b
    name: shop_data
  memory:
    driver_opts:
      device: tmpfs
      type: tmpfs
    name: shop_memory
  outer:
    external: true
    name: outer
