# --cache-to, which only the buildx plugin has.
build() { docker buildx build "$@"; }
log_in
staged_context
cache=type=registry,ref=$REGISTRY/cache

passes build --cache-to "$cache:max,mode=max" --cache-to "$cache:min" --cache-to type=inline -t "$REGISTRY/app" --push .
id=$(id_of "$REGISTRY/app") before=$(words "$REGISTRY/app")
for from in "$cache:min" "$REGISTRY/app" "$cache:max"; do
  forget_builds
  passes build --cache-from "$from" --cache-to type=inline -t again .
  prints "$id" id_of again
done
# Pipelines often pull their cache first.
forget_builds
passes docker pull "$REGISTRY/cache:max"
passes build --cache-from "$cache:max" --cache-to type=inline -t again .
prints "$id" id_of again
passes docker rmi "$REGISTRY/cache:max"
passes build --cache-from "$cache:max" --no-cache-filter make -t again .
reran '/tools /made /last' again

# A build that takes everything from a cache writes all of it again, also the other stages.
forget_builds
passes build --cache-from "$cache:max" --cache-to "$cache:next,mode=max" --output type=cacheonly .
forget_builds
echo 2 >source
passes build --cache-from "$cache:next" -t again .
reran '/made /last' again
forget_builds
passes build --cache-from "$cache:min" -t again .
reran '/tools /made /last' again

passes docker logout "$REGISTRY"
fails build --cache-to "$cache" .
says 'failed to export the cache'
passes build --cache-to "$cache,ignore-error=true" --cache-from type=local,src=absent .

# A registry that has lost the layers still lists them. The stage that was left out then runs after all.
log_in
echo 1 >source
forget_builds
for blob in $(find "$HOME"/../registry-* -path '*/blobs/sha256/*' -name data); do
  if tar -tzf "$blob" 2>/dev/null | grep -qx made; then rm "$blob"; fi
done
passes build --cache-from "$cache:min" -t again .
says "the cached layer of this step can't be used"
reran '/tools /made /last' again
