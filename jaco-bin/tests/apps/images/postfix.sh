# shellcheck shell=bash
take '/usr/sbin/post[acdfklmqs]*' /usr/lib/postfix /etc/services /etc/postfix/master.cf
take /etc/postfix/postfix-files /var/spool/postfix /var/lib/postfix
folder postfix /var/lib/postfix

put /etc/postfix/main.cf <<'END'
compatibility_level = 3.6
myhostname = mail.test
inet_protocols = ipv4
alias_maps =
smtpd_peername_lookup = no
default_transport = discard
maillog_file = /dev/stdout
END

put /start <<'END'
#!/bin/sh
postconf -e "$TRUST"
postconf -F '*/*/chroot=n'
exec /usr/lib/postfix/sbin/master -i
END

setting EXPOSE 25
setting 'CMD ["/start"]'
