# shellcheck shell=bash
# With systemd-resolved, containers resolve the company's names, and ask no public server.

check "the host uses the stub of systemd-resolved" shows '^nameserver 127.0.0.53$' machine cat /etc/resolv.conf

# resolves CONTAINER NAME ADDRESS: it asks only if the container has no server outside the test network.
resolves() {
  lacks "^nameserver ([^1]|1[^29])" docker exec "$1" cat /etc/resolv.conf &&
    shows "^Address: +$3\$" docker exec "$1" nslookup -type=a "$2"
}

docker run --detach --name default localhost/busybox
check "the default bridge gets the real server" prints "nameserver $server_address" docker exec default grep ^nameserver /etc/resolv.conf
check "the default bridge gets the search domain" shows '^search corp.test$' docker exec default cat /etc/resolv.conf
check "the default bridge resolves a company's name" resolves default files.corp.test "$server_address"

mkdir -p "$state/context"
printf 'FROM localhost/busybox\nRUN grep -x "nameserver %s" /etc/resolv.conf\n' "$server_address" >"$state/context/Dockerfile"
check "a build gets the real server" docker build "$state/context"

docker network create own
docker run --detach --name member --network own localhost/busybox
check "a user-defined network resolves a company's name" resolves member files.corp.test "$server_address"
check "a user-defined network resolves a container" \
  resolves member member. "$(inspect member .NetworkSettings.Networks.own.IPAddress)"
# Only the stub knows this name, so the answer shows which server was asked.
machine "echo '192.168.99.77 only-stub.corp.test' >>/etc/hosts"
check "a user-defined network resolves through the stub" eventually resolves member only-stub.corp.test 192.168.99.77

docker run --detach --name host --network host localhost/busybox
check "the host's network resolves a company's name" resolves host files.corp.test "$server_address"
