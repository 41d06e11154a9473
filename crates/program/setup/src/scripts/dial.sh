# Connects its input and output to the daemon. Version 0.3.0 can't do that itself, but must tell its version.
if swarm dial-stdio --help >/dev/null 2>&1; then exec swarm dial-stdio; fi
if command -v docker >/dev/null; then exec docker --host unix:///run/swarm.sock system dial-stdio; fi
exec perl -MIO::Socket::UNIX -e '
  $socket = IO::Socket::UNIX->new("/run/swarm.sock") or die "/run/swarm.sock: $!\n";
  ($from, $to) = fork ? ($socket, \*STDOUT) : (\*STDIN, $socket);
  $to->autoflush;
  print $to $bytes while sysread $from, $bytes, 65536;
  shutdown $socket, 1'
