# A project without networks of its own, which the first release can run too.
version: "2.4"
services:
  bridged:
    image: old:1
    labels: {networks: bridge}
    network_mode: bridge
    ports: ["80"]
    volumes: ["files:/data"]
volumes:
  files:
