FROM debian:12-slim
RUN apt-get update && apt-get install -y --no-install-recommends etcd-server patroni postgresql-15 python3-etcd && rm -r /var/lib/apt/lists
RUN install -d -o postgres -g postgres /data
COPY patroni.yml /etc/
COPY with-password /usr/local/bin/
ENV PATH=/usr/lib/postgresql/15/bin:$PATH LANG=C.UTF-8 PATRONICTL_CONFIG_FILE=/etc/patroni.yml
USER postgres
