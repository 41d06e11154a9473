"""Inserts rows into the service `db` until it is killed, and prints the key and the time of each that is acknowledged.

It keeps its connection and has no time limit for an answer, so only a reset takes it away from a former primary.
"""
import itertools, sys, time
import psycopg2

connection = None
for number in itertools.count():
    key = f"{sys.argv[1]}-{number}"
    try:
        if connection is None:
            connection = psycopg2.connect(host="db", user="postgres", connect_timeout=2, keepalives=0)
            connection.autocommit = True
        connection.cursor().execute("INSERT INTO rows VALUES (%s)", [key])
        print(key, time.monotonic(), flush=True)
    except psycopg2.Error as error:
        print(key, time.monotonic(), error, file=sys.stderr, flush=True)
        connection = None
        time.sleep(0.2)
    time.sleep(0.02)
