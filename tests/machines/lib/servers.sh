# shellcheck shell=bash
# The NFS server of the test network. It runs in user space, so the host's kernel needs no NFS, and ends with the scenario.

# Exports the directory `$export_directory`, which starts empty.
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
