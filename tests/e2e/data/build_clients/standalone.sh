# All clients build through the manager of standalone Swarm.
context 'FROM alpine' 'COPY file /' 'CMD ["cat", "/file"]'
built() {
  echo "$1" >file
  passes "${@:2}" -t "$1" .
  await id_of "$1"
  prints "$1" docker run --rm "$1"
}
if docker buildx version >/dev/null 2>&1; then
  built plugin docker buildx build
  fails docker buildx build --build-arg constraint:node==node1 .
  says DOCKER_BUILDKIT=0
fi
built classic env DOCKER_BUILDKIT=0 docker build
for node in node1 node2; do
  built $node env DOCKER_BUILDKIT=1 docker build --build-arg constraint:node==$node
done
