#!/bin/sh
# Runs the scripts that a user has mounted, and then the command.
set -e
for script in /docker-entrypoint.d/*.sh; do
  [ ! -x "$script" ] || "$script"
done
exec "$@"
