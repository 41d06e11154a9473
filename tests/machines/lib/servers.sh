# shellcheck shell=bash
# The servers of the test network. They end with the scenario.

# Exports the directory `$export_directory`, which starts empty. The server runs in user space, so the kernel needs no NFS.
start_nfs_server() {
  export_directory=$state/nfs/export
  rm -rf "$state/nfs"
  mkdir -p "$export_directory" "$state/nfs/recovery"
  cat >"$state/nfs/ganesha.conf" <<END
NFS_CORE_PARAM { Protocols = 4; Bind_addr = $server_address; Enable_NLM = false; Enable_RQUOTA = false; }
NFS_KRB5 { Active_krb5 = false; }
NFSv4 { Graceless = true; Only_Numeric_Owners = true; RecoveryRoot = "$state/nfs/recovery"; }
EXPORT {
  Export_Id = 1; Path = "$export_directory"; Pseudo = /export; Protocols = 4;
  Access_Type = RW; Squash = No_Root_Squash; SecType = sys; FSAL { Name = VFS; }
}
END
  ganesha.nfsd -F -f "$state/nfs/ganesha.conf" -p "$state/nfs/pid" -L STDERR &>"$logs/$scenario.nfs.log" 3>&- &
  eventually grep -q 'NFS SERVER INITIALIZED' "$logs/$scenario.nfs.log"
}

# create_nfs_volume NAME
create_nfs_volume() {
  docker volume create --opt type=nfs --opt device=:/export --opt "o=addr=$server_address,nfsvers=4" "$1"
}

# start_authority ADDRESS: Pebble on port 14000, for which all names lead to this address. It writes its own certificate
# to authority.pem, and the root of those that it issues to roots.pem.
start_authority() {
  openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -keyout authority.key -out authority.pem \
    -subj /CN=authority -addext "subjectAltName=IP:$server_address" -addext basicConstraints=CA:FALSE
  jq --null-input '{pebble: {listenAddress: ":14000", managementListenAddress: ":15000", httpPort: 80, tlsPort: 443,
    certificate: "authority.pem", privateKey: "authority.key"}}' >pebble.json
  dnsmasq --conf-file=/dev/null --no-resolv --pid-file= --port=8053 --local=/test/ --address="/test/$1" 3>&-
  PEBBLE_VA_NOSLEEP=1 pebble -config pebble.json -dnsserver 127.0.0.1:8053 &>"$logs/$scenario.pebble.log" 3>&- &
  eventually curl --disable --fail --cacert authority.pem --output roots.pem "https://$server_address:15000/roots/0"
}

# Serves the current directory on port 9000. A POST to /cgi-bin/append?FILE appends its body to the file.
start_file_server() {
  install -D /dev/stdin cgi-bin/append <<'END'
#!/bin/sh
head -c "$CONTENT_LENGTH" >>"../$QUERY_STRING" && printf 'Content-Type: text/plain\r\n\r\n'
END
  busybox httpd -f -p "$server_address:9000" 3>&- &
}
