#!/usr/bin/env bash
# Prints the notes of a release: the tag's message, how to install, and the commits since the last tag.
#
#   release-notes.sh <tag> <URL of the release's files>
set -euo pipefail

previous=$(git describe --tags --abbrev=0 --match 'v*' "$1^" 2>/dev/null || true)
git tag --list --format='%(contents:subject)%0a%0a%(contents:body)' "$1"
cat <<NOTES
## Install

    curl -fsSL $2/install.sh | sh

Before you upgrade a cluster, read CHANGELOG.md and docs/operations/upgrades.md.
NOTES
if [ -n "$previous" ]; then
    printf '\n## Changes since %s\n\n' "$previous"
    git log --no-merges --format='- %s' "$previous..$1"
fi
