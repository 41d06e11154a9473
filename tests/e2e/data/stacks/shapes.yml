# The shapes of popular stacks. HOST is a directory that stands for the host's own files.
version: "3.8"

x-sleeps: &sleeps
  image: alpine:latest
  command: sleep 1000
  stop_signal: SIGKILL

services:
  # A reverse proxy: on the managers, with the engine's socket, host ports, and a network that other stacks share.
  proxy:
    <<: *sleeps
    ports:
      - { target: 80, published: 80, mode: host }
      - { target: 443, published: 443, protocol: udp, mode: host }
    volumes: ["${HOST}/docker.sock:/var/run/docker.sock:ro", certificates:/certificates]
    networks: [public]
    deploy:
      mode: global
      placement: { constraints: [node.role == manager] }

  # An agent on every node, which a console finds as `tasks.agent`.
  agent:
    <<: *sleeps
    volumes: ["${HOST}/data/volumes:/var/lib/docker/volumes"]
    networks: [agents]
    deploy:
      mode: global
      placement: { constraints: [node.platform.os == linux] }
  console:
    <<: *sleeps
    networks: [agents, public]
    deploy:
      labels:
        - proxy.rule=Host(`${DOMAIN:-console.test}`) && PathPrefix(`/`)
        - proxy.users=admin:$$apr1$$salt
      placement: { constraints: [node.role == manager] }

  # An exporter of a node's metrics, on the host's network. Its ports only say where it listens.
  exporter:
    <<: *sleeps
    user: nobody
    environment: ["NODE={{.Node.Hostname}}"]
    volumes: [/proc:/host/proc:ro, /sys:/host/sys:ro, "/:/rootfs:ro"]
    networks: [outside]
    ports: [{ target: 9100, published: 9100, mode: host }]
    deploy: { mode: global }

  # A site and its database.
  site:
    <<: *sleeps
    environment:
      DATABASE: '{{ index .Service.Labels "com.docker.stack.namespace" }}_db'
      EXTRA: |
        first('line');
        second('line');
    ports: ["8080:80"]
    networks: [default, public]
    deploy:
      placement: { constraints: [node.role == manager] }
  db:
    <<: *sleeps
    volumes: [db:/var/lib/db]
    deploy:
      endpoint_mode: dnsrr
      placement: { constraints: [node.role == worker] }

networks:
  public: { external: true }
  outside: { external: true, name: host }
  agents: { driver: overlay, attachable: true }

volumes:
  certificates: { external: true }
  db: {}
