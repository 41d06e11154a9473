# shellcheck shell=bash
# The rules in DOCKER-USER with which users of ufw close Docker's ports to the Internet close ingress ports too.

# A range for documentation stands for the Internet. It exists only on the test network.
public_address=198.51.100.1
private_ranges=(10.0.0.0/8 172.16.0.0/12 192.168.0.0/16)

# get_from ADDRESS PORT
get_from() {
  curl --disable --silent --show-error --fail --max-time 10 --interface "$1" "http://$machine_address:$2"
}

ip address replace $public_address/32 dev lan
form_swarm_of_one
docker run --detach --hostname web --publish 8081:8080 localhost/nginx
create_service web --hostname web --publish 8080:8080 localhost/nginx
declare -A ports=([a container]=8081 [ingress]=8080)
for owner in "${!ports[@]}"; do
  check "without rules, the port of $owner is open to the Internet" eventually prints web get_from $public_address "${ports[$owner]}"
done

machine iptables -A DOCKER-USER -m conntrack --ctstate RELATED,ESTABLISHED -j RETURN
for range in "${private_ranges[@]}"; do
  machine iptables -A DOCKER-USER -s "$range" -j RETURN
done
for range in "${private_ranges[@]}"; do
  machine iptables -A DOCKER-USER -d "$range" -m conntrack --ctstate NEW -j DROP
done
for owner in "${!ports[@]}"; do
  check "the rules close the port of $owner to the Internet" fails_with 'timed out|Timeout' get_from $public_address "${ports[$owner]}"
  check "they leave it open to the private network" eventually prints web get_from "$server_address" "${ports[$owner]}"
done
