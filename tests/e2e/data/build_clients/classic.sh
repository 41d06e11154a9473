# The classic API: the command line, docker-py and docker-compose 1.29.
export DOCKER_BUILDKIT=0
BUILD=(docker build) CACHED=' ---> Using cache'
build() { "${BUILD[@]}" "$@"; }
log_in
check_options
check_pull

context 'FROM alpine' 'COPY . /c'
touch secret
printf '\xff\xfes\0*\0\r\0\n\0' >.dockerignore
passes build -t ignoring .
prints Dockerfile inside ignoring ls /c

context 'FROM alpine' 'ENV A=1' 'RUN echo out' 'CMD ["echo", "ran"]'
passes build -t steps .
says $'Step 1/4 : FROM alpine\nStep 2/4 : ENV A=1\nStep 3/4 : RUN echo out\nout\nStep 4/4 : CMD ["echo", "ran"]\n' \
  "Successfully built $(id_of steps | cut -c8-19)" 'Successfully tagged steps:latest'

mkdir "$HOME/served"
tar -cf "$HOME/served/context.tar" Dockerfile
busybox httpd -p 127.0.0.1:8080 -h "$HOME/served"
passes build -t remote http://127.0.0.1:8080/context.tar
prints ran inside remote

printf 'version: "3.8"\nservices: {app: {build: ., image: composed}}\n' >docker-compose.yml
passes /usr/bin/docker-compose build
prints ran inside composed
passes env COMPOSE_DOCKER_CLI_BUILD=0 /usr/bin/docker-compose build --no-cache
says 'Successfully tagged composed:latest'

passes /usr/bin/python3 - <<'END'
import docker, io
client = docker.from_env()
image, _ = client.images.build(path=".", tag="python")
assert "python:latest" in image.tags, image.tags
try:
    client.images.build(fileobj=io.BytesIO(b"FROM alpine\nRUN exit 3\n"))
    assert False
except docker.errors.BuildError as error:
    assert "returned a non-zero code: 3" in error.msg, error.msg
assert client.df()["BuildCache"] and client.api.prune_builds()["CachesDeleted"]
END

context 'FROM alpine' 'RUN exit 3'
prints 3 sh -c 'docker build . >/dev/null 2>&1; echo $?'
fails build .
says "The command '/bin/sh -c exit 3' returned a non-zero code: 3"
