services:
  pages:
    image: old:1
    environment: [VERSION]
    volumes: ["./pages:/pages", "/data"]
    secrets: [token]
    healthcheck: {test: [CMD, /old, exit], interval: 1s}
secrets:
  token: {file: token}
