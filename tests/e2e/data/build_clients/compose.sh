# Compose v2, which builds through the buildx plugin.
context 'FROM alpine AS one' 'COPY file /' 'FROM made AS two' 'COPY file /copy' 'CMD cat /file /copy'
echo composed >file
cat >compose.yaml <<'END'
services:
  one: {build: {target: one}, image: first}
  two: {build: {additional_contexts: {made: "service:one"}}, image: second}
END
passes docker compose --project-name built build
prints $'composed\ncomposed' inside second
