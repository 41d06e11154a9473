version: "3.8"
services:
  shop:
    image: old:1
    ports: ["8001:80"]
    networks: [default, sealed]
    secrets: [password]
    configs: [settings]
    volumes: ["orders:/data"]
    healthcheck: {test: [CMD, /old, exit], interval: 1s}
networks:
  sealed: {external: true}
secrets:
  password: {external: true}
configs:
  settings: {external: true}
volumes:
  orders:
