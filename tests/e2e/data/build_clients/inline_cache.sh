# --cache-from with an image, for the BuildKit client of the command line and for the classic API.
build() { DOCKER_BUILDKIT=1 docker build --progress plain --build-arg BUILDKIT_INLINE_CACHE=1 "$@"; }
classic() { DOCKER_BUILDKIT=0 docker build "$@"; }
log_in
staged_context
app=$REGISTRY/app

# The first build of a pipeline finds no cache.
passes build --cache-from "$app" -t "$app" .
says "importing cache manifest from $app" ERROR
passes docker push "$app"
id=$(id_of "$app") before=$(words "$app")

forget_builds
passes build --cache-from "$REGISTRY/absent" --cache-from "$app" -t again .
prints "$id" id_of again
passes build --cache-from "$app" --no-cache -t again .
reran '/tools /made /first /last' again

# The node's own layers are now newer than the cache's.
refreshed=$(words again)
passes build --cache-from "$app" -t again .
prints "$refreshed" words again

# A step after a change runs again.
forget_builds
echo 2 >page
passes build --cache-from "$app" -t again .
reran /last again
echo 2 >source
passes build --cache-from "$app" -t again .
reran '/tools /made /last' again

# Without the registry's consent, the steps run.
forget_builds
passes docker logout "$REGISTRY"
passes build --cache-from "$app" -t again .
reran '/tools /made /first /last' again

# Every image of the classic API is a cache, and its layers outlive it in the node's cache.
passes classic -t kept .
id=$(id_of kept) before=$(words kept)
passes classic --target make -t kept-stage .
await is_cache_pruned
passes classic --cache-from kept --cache-from kept-stage -t again .
prints "$id" id_of again
passes docker rmi kept kept-stage again
passes classic -t again .
prints "$id" id_of again
reran '' again

# An old cache does not undo the refresh of a stage that the image only copies from.
context 'FROM alpine AS make' 'RUN cat /proc/sys/kernel/random/uuid >/made' 'FROM alpine' 'COPY --from=make /made /'
passes build -t old .
passes build --no-cache -t again .
refreshed=$(inside again cat /made)
passes build --cache-from old -t again .
prints "$refreshed" inside again cat /made
