#!/bin/sh
PGPASSWORD=$(cat /run/secrets/password)
export PGPASSWORD PGCONNECT_TIMEOUT=5
if count=$(psql -h db -U postgres -qAt -c 'INSERT INTO visits DEFAULT VALUES; SELECT count(*) FROM visits'); then
  printf 'Content-Type: text/plain\r\n\r\n%s, visitor %s\n' "$(cat /site/greeting.txt)" "$count"
else
  printf 'Status: 503 Service Unavailable\r\nContent-Type: text/plain\r\n\r\nThe database does not answer.\n'
fi
