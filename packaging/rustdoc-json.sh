#!/bin/sh
# Runs rustdoc with JSON output, which is unstable. If cargo itself had RUSTC_BOOTSTRAP, it would
# rebuild the dependencies whose build scripts read that variable.
RUSTC_BOOTSTRAP=1 exec rustdoc "$@" -Z unstable-options --output-format json \
    --document-private-items --document-hidden-items --cap-lints allow
