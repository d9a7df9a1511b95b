#!/bin/sh
# Builds a Debian package from a `torrens` binary: deploy/package.sh BINARY OUT.deb
# The result is reproducible. Timestamps come from $SOURCE_DATE_EPOCH or the binary's commit.
set -eu
[ $# = 2 ] || { echo "usage: deploy/package.sh BINARY OUT.deb" >&2; exit 2; }
binary=$(realpath "$1") out=$(realpath "$2")
cd "$(dirname "$0")"

version_and_time=$(./version.sh "$binary")
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-${version_and_time#* }}
export SOURCE_DATE_EPOCH
umask 022
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
root=$work/root
mkdir -p "$root/DEBIAN" "$root/etc/torrens"
install -d -m 700 "$root/var/lib/torrens" "$root/var/backups/torrens"

# Strip debug information, but keep symbols for backtraces.
install -D "$binary" "$root/usr/bin/torrens"
strip --strip-debug "$root/usr/bin/torrens"

"$binary" man --out "$root/usr/share/man/man1" >/dev/null
gzip -9n "$root"/usr/share/man/man1/*
completions() {
  mkdir -p "$(dirname "$root/usr/share/$2")"
  "$binary" completions "$1" >"$root/usr/share/$2"
}
completions bash bash-completion/completions/torrens
completions zsh zsh/vendor-completions/_torrens
completions fish fish/vendor_completions.d/torrens.fish

install -D -m 644 -t "$root/usr/lib/systemd/system" torrens-*.service torrens-*.socket torrens-*.timer torrens-*.path

# The manual and the samples keep the repository's layout, so that links between them work.
doc=$root/usr/share/doc/torrens
install -D -m 644 ../LICENSE "$doc/copyright"
ln -s copyright "$doc/LICENSE"
install -m 644 -t "$doc" ../README.md ../CHANGELOG.md ../CONTRIBUTING.md ../SECURITY.md
(cd .. && find docs -name '*.md' -o -name '*.json' -o -name '*.png' -o -name '*.svg') | while read -r file; do
  install -D -m 644 "../$file" "$doc/$file"
done
grep -v '^#' ../docs/redirects.txt | while read -r old new; do
  case $old in
  *'#'*) printf '\n## %s\n\nSee [%s](%s).\n' "$(echo "${old#*#}" | sed 's/-/ /g; s/./\u&/')" "$new" "$new" ;;
  *) echo "This page has moved to [$new]($new)." ;;
  esac >>"$doc/docs/${old%#*}"
done
install -D -m 644 -t "$doc/config" ../config/*.toml
install -D -m 644 -t "$doc/deploy" Containerfile ./*.conf ./*.yaml torrens-*.service
install -D -m 644 -t "$doc/deploy/prometheus" prometheus/*

install -m 755 -t "$root/DEBIAN" debian/postinst debian/prerm debian/postrm

# dpkg-shlibdeps requires a debian/control file.
mkdir -p "$work/debian"
touch "$work/debian/control"
libraries=$(cd "$work" && dpkg-shlibdeps -O -e"$root/usr/bin/torrens" | sed -n 's/^shlibs:Depends=//p')
cat >"$root/DEBIAN/control" <<END
Package: torrens
Version: ${version_and_time% *}
Architecture: $(dpkg --print-architecture)
Maintainer: The Torrens authors
Section: net
Priority: optional
Installed-Size: $(du -sk --exclude=DEBIAN "$root" | cut -f1)
Depends: $libraries, passwd
Description: Byzantine-fault-tolerant DNS registry and certificate authority
 Several operators, who need not trust each other, each run a replica. Together
 they register names, serve them with DNSSEC and issue certificates for them.
 .
 This package contains the replica, the agent, the commands and the manual
 of $("$binary" --version).
END
dpkg-deb --root-owner-group --build "$root" "$out" >/dev/null
