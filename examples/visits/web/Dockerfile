# The database's image provides psql, and BusyBox the web server.
FROM postgres:17
COPY --from=busybox:musl /bin/busybox /usr/local/bin/
COPY site /site
USER postgres
# The server has nothing to save, and would ignore other signals as the first process.
STOPSIGNAL SIGKILL
ENTRYPOINT ["busybox", "httpd", "-f", "-p", "8000", "-h", "/site"]
