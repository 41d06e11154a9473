# The label `networks` tells the test which networks a container must have.
version: "2.4"
services:
  front:
    image: old:1
    labels: {networks: "${PROJECT}_back,${PROJECT}_default"}
    networks:
      default:
      back: {aliases: [entrance]}
    depends_on: [store]
    links: ["store:database"]
    ports: ["80"]
  store:
    image: old:1
    labels: {networks: "${PROJECT}_back", restarts: "yes"}
    networks: [back]
    volumes: ["state:/data"]
    restart: unless-stopped
networks:
  back: {internal: true}
volumes:
  state:
