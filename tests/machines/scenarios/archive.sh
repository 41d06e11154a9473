# shellcheck shell=bash
# The plain archive, installed as the guide says.

restore_snapshot booted
machine 'cat >/var/tmp/package.tar.gz' <"$state/package.tar.gz"
machine tar -xzf /var/tmp/package.tar.gz -C /usr/local --strip-components 1
machine systemctl daemon-reload
check_first_service
check "it has the notices of the libraries" shows '^tokio v' machine cat /usr/local/share/doc/swarm-orchestrator/NOTICES
