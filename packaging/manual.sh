#!/usr/bin/env bash
# Usage: packaging/manual.sh DIR
#
# Copies the user manual into DIR, without the pages for contributors. A link to a file that is
# not copied becomes a link to the repository on the web.
set -euo pipefail
mkdir -p "$1"
manual=$(realpath "$1")
cd "$(dirname "$0")/.."

web=https://github.com/ashlarfs/ashlar/blob/main
git ls-files -z README.md CHANGELOG.md SECURITY.md docs ':!docs/internals' | xargs -0 cp --parents -t "$manual"
cd "$manual"
find . -name '*.md' | while read -r page; do
	{ grep -oP '\]\(\K[^)#:]+(?=[)#])' "$page" || true; } | sort -u | while read -r link; do
		target=$(realpath -m --relative-to=. "$(dirname "$page")/$link")
		[ -e "$target" ] || sed -i "s|](${link//./\\.}\([)#]\)|]($web/$target\1|g" "$page"
	done
done
