# The BuildKit client of the command line 20.10, which uses it because `Builder-Version` says so.
BUILD=(docker build --progress plain) CACHED=CACHED
build() { "${BUILD[@]}" "$@"; }
log_in
check_options
check_pull
check_session

context 'FROM alpine' 'COPY . /c' 'RUN cat /c/a-*'
echo 'odd name' >$'a-\xff'
passes build .
says 'odd name'

context 'FROM alpine' 'RUN echo why; exit 3'
fails build --quiet .
says why 'exit code: 3'

cache() { docker system df --format '{{.Type}} {{.TotalCount}}' | sed -n 's/Build Cache //p'; }
before=$(cache)
[ "$before" -gt 0 ]
passes docker builder prune --force --filter until=1h
prints "$before" cache
passes docker builder prune --force --all
prints 0 cache
