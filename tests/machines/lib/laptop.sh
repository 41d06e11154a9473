# shellcheck shell=bash disable=SC2034
# The laptop from which a user who is not root sets up `fresh12` and its companions.

home=/run/home

as_user() {
  timeout --foreground 1500 setpriv --reuid 4242 --regid 4242 --clear-groups \
    env --ignore-environment --chdir $home HOME=$home USER=dev "PATH=$home/bin:$PATH" "$@"
}

# The stock command line, with the user's current context.
context() {
  as_user docker "$@"
}

# Only this scenario's mount namespace has the user.
add_user() {
  : >"$logs/$scenario.client"
  rm -rf $home
  mkdir -p $home/{.ssh,bin,first,next}
  { cat /etc/passwd; echo "dev:x:4242:4242::$home:/bin/sh"; } >/run/passwd
  mount --bind /run/passwd /etc/passwd
  cp "$state/peer-package/usr/bin/swarm" $home/bin
  cp "$state/package.deb" $home/first/swarm.deb
  ssh-keygen -q -t ed25519 -N '' -f $home/.ssh/id_ed25519
  ssh-keyscan -T 120 -t ed25519 "$machine_address" "$companion_address" "$third_address" >$home/.ssh/known_hosts
  chown -R 4242:4242 $home
  machine 'cat >>.ssh/authorized_keys' <$home/.ssh/id_ed25519.pub
  with_machine third machine 'cat >>.ssh/authorized_keys' <$home/.ssh/id_ed25519.pub
  with_machine fresh13 machine runuser -u admin -- sh -c 'mkdir ~admin/.ssh && cat >~admin/.ssh/authorized_keys' <$home/.ssh/id_ed25519.pub
}

# The package under test as a later revision, whose executable has another checksum.
make_next_package() {
  local tree=$state/next-package
  rm -rf "$tree"
  dpkg-deb --raw-extract "$state/package.deb" "$tree"
  echo next >>"$tree/usr/bin/swarm"
  rm -f "$tree/DEBIAN/md5sums"
  sed -i '/^Version:/s/$/+next/' "$tree/DEBIAN/control"
  dpkg-deb --root-owner-group -Znone --build "$tree" $home/next/swarm.deb
  next_checksum=$(sha256sum <"$tree/usr/bin/swarm")
}

# logged COMMAND...: also keeps the output of a check that passes.
logged() {
  local start=$SECONDS status
  "$@" 2>&1 | tee -a "$logs/$scenario.client"
  status=${PIPESTATUS[0]}
  echo "$* took $((SECONDS - start)) s" >>"$logs/$scenario.client"
  return "$status"
}
