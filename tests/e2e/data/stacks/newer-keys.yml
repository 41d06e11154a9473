# The keys and values that versions 3.10 to 3.13 and CLI 28 add.
version: "3.13"

services:
  newer:
    image: alpine:latest
    command: sleep 1000
    stop_signal: SIGKILL
    # CLI 28 accepts this key, and does not send it.
    oom_score_adj: 123
    healthcheck: { test: [CMD, "true"], interval: 1h, start_period: 1h, start_interval: 100ms }
    networks:
      default:
        driver_opts: { com.docker.network.endpoint.sysctls: net.ipv4.conf.IFNAME.log_martians=1 }
    deploy:
      update_config: { monitor: 100ms }
  job:
    image: alpine:latest
    command: "true"
    deploy: { mode: replicated-job, replicas: 2, restart_policy: { condition: on-failure } }
  everywhere:
    image: alpine:latest
    command: "true"
    deploy: { mode: global-job, restart_policy: { condition: on-failure } }
