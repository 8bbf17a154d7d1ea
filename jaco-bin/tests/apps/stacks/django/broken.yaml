# The migration fails, so the new version of web must never replace the old one.
services:
  migrate:
    command: python3 -m django migrate gallery 0099_missing
  web:
    environment:
      NEEDS_MIGRATION: "0099"
