#!/usr/bin/env bash
# Lints the shell, Python and JavaScript files, and type-checks the Python outside of tests.
set -euo pipefail
cd "$(dirname "$0")/.."

packaging/install-deps.sh shellcheck mypy pyflakes3
command -v npx >/dev/null || { echo "lint.sh: install Node.js $(<.node-version) first" >&2; exit 1; }

# Lists tracked and new files. The projects in real_world are inputs of the parser, not programs.
files() {
    git ls-files --cached --others --exclude-standard -- "$@" ':!jaco-core/tests/real_world'
}

files '*.sh' .ci/run | xargs shellcheck --severity=warning
files '*.py' | xargs pyflakes3
files '*.py' ':!*/tests/*' | xargs mypy --strict --cache-dir target/mypy
files '*.js' | xargs npx --yes oxlint@1.101.0 --deny-warnings
