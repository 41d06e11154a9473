# shellcheck shell=bash
# The README's commands from the package to the dashboard, on a machine that has just got Debian's docker.io.

# Prints the README's command that contains this text, with the machine's address.
readme_command() {
  sed -n 's/^\$ //p' "$source_directory/../../README.md" | grep --fixed-strings --max-count 1 -- "$1" |
    sed "s/192.168.99.100/$machine_address/"
}

# Runs that command in the machine, with the machine's own command line.
follow() {
  local command
  command=$(readme_command "$1") || return
  machine "$(readme_command 'export DOCKER_HOST')"$'\n'"$command"
}

# Sends enough requests to reach the tasks of both nodes.
serves_hello() {
  for _ in {1..20}; do prints hello get "http://$1:8080" || return; done
}

restore_snapshot booted
machine mv /opt/dockerd /usr/sbin/dockerd
machine systemctl start docker
configure_node
machine "cat >$(dpkg-deb --show --showformat '${Package}_${Version}_${Architecture}.deb' "$state/package.deb")" <"$state/package.deb"

check "the package installs" follow 'apt install'
check "the daemon starts" follow 'systemctl enable'
join=$(follow 'docker swarm init' | grep -o 'swarm join --token .*')
start_peer
# shellcheck disable=SC2086
check "the printed command joins the second node" peer $join

# The test network has no Docker Hub. Only the machine gets this substitute.
docker import --change 'ENV PATH=/bin:/usr/sbin' --change 'CMD ["nginx", "-c", "/etc/nginx/static.conf"]' \
  "$cache/software/$architecture/nginx.tar" nginx
check "the image builds" follow 'docker build'
check "the service converges" follow 'docker service create'
check "the machine runs a task" shows 'hello\.[1-3]\.' docker ps
check "the second node runs a task" shows 'hello\.[1-3]\.' peer ps
for address in "$machine_address" "$peer_address"; do
  check "$address serves the built page" serves_hello "$address"
done

follow 'swarm dashboard' &>"$logs/$scenario.dashboard" 3>&- &
eventually grep -q token= "$logs/$scenario.dashboard"
link=$(grep -o 'http://.*' "$logs/$scenario.dashboard")
dashboard_address=$(cut -d / -f 3 <<<"$link")
ssh_machine -O forward -L "$dashboard_address:$dashboard_address"
for text in '>machine<' '>peer<' hello; do
  check "the dashboard shows $text" eventually shows "$text" "$source_directory/files/dashboard-page" "$link"
done
