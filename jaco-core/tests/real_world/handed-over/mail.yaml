services:
  mail:
    image: ghcr.io/postillion/mailserver:11
    environment:
      SIGNATURE: "Kind regards,
  webmail:
    image: roundhouse/webmail
