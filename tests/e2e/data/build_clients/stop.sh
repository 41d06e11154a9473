# A daemon that stops ends its builds, and tells their clients.
context 'FROM alpine' "RUN $ENDLESS"
{ await step_runs; kill "$DAEMON"; } &
fails docker build .
says 'the daemon is shutting down'
await step_ended
