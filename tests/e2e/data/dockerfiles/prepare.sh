# Fills the folder $1 with the context of the table, and serves files and a Git repository on loopback.
umask 022
mkdir -p "$1/recipe" "$1/files" "$1/served/work/sub" "$1/packed/in"
echo outside > "$1/outside"

cd "$1/files"
mkdir -p dir/sub dir/empty
echo a > a.txt
echo b > b.txt
echo hidden > .hidden
echo c > dir/c.md
echo d > dir/sub/d.txt
echo tool > tool
chmod 750 tool
chown 5:6 b.txt

cd "$1/packed"
echo packed > in/file
ln -s file in/link
chmod 640 in/file
chown 7:8 in/file
tar -cf ../plain.tar in
gzip < ../plain.tar > ../served/packed.tgz

cd "$1/served"
echo served > file.txt
mkdir cgi-bin
cat > cgi-bin/encoded <<'EOF'
#!/bin/sh
printf 'Content-Encoding: gzip\r\n\r\n'
echo decoded | gzip
EOF
chmod 755 cgi-bin/encoded
busybox httpd -p 127.0.0.1:8080 -h .

cd work
export GIT_CONFIG_GLOBAL=/dev/null GIT_CONFIG_NOSYSTEM=1
commit() { git add . && git -c user.name=Ann -c user.email=ann@example.org commit -qm "$1"; }
git init -q -b main
echo one > version
echo inner > sub/inner
chmod 755 sub/inner
commit one
git tag v1
echo two > version
commit two
git clone -q --bare . ../repository.git
git daemon --detach --export-all --listen=127.0.0.1 --base-path="$1/served"
