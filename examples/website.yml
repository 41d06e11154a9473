# A site behind Traefik, on port 80 of every node.
#
#   DOMAIN=www.example.org docker stack deploy -c website.yml site
version: "3.8"

services:
  proxy:
    image: traefik:v3.7
    command:
      - --global.checknewversion=false
      - --global.sendanonymoususage=false
      - --entrypoints.web.address=:80
      - --providers.swarm.exposedbydefault=false
      - --providers.swarm.refreshseconds=5
    ports:
      - "80:80"
    deploy:
      labels:
        # Traefik reads the labels of services through a socket that can't change anything.
        swarm.api: read

  web:
    image: nginx:stable
    deploy:
      replicas: 2
      update_config: {order: start-first}
      rollback_config: {order: start-first}
      labels:
        traefik.enable: "true"
        traefik.http.routers.web.rule: Host(`${DOMAIN:-localhost}`)
        traefik.http.services.web.loadbalancer.server.port: "80"
        # A new task counts as running only when it answers.
        swarm.ready.http: 80/
        # An old task keeps answering until Traefik has dropped it.
        swarm.stop-delay: 10s
        swarm.drain: start-first
