FROM debian:13-slim
RUN apt-get update && apt-get install --yes --no-install-recommends keepalived && rm -r /var/lib/apt/lists/*
