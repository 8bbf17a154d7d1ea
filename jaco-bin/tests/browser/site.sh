# Adds a long page and a minimal single sign-on server to the test image, and starts it.
# shellcheck shell=sh
cd /www || exit
{ echo '<pre>'; seq 5000; } > long.html

cat > cgi-bin/verify <<'SCRIPT'
#!/bin/sh
case $HTTP_COOKIE in
*session=ada*) printf 'Status: 200 OK\r\nRemote-User: ada\r\n\r\n' ;;
*)
    back=$HTTP_X_FORWARDED_PROTO://$HTTP_X_FORWARDED_HOST$HTTP_X_FORWARDED_URI
    printf 'Status: 302 Found\r\nLocation: https://login.shop.test/cgi-bin/login?%s\r\n\r\n' "$back"
    ;;
esac
SCRIPT

cat > cgi-bin/login <<'SCRIPT'
#!/bin/sh
if [ "$REQUEST_METHOD" = POST ]; then
    printf 'Status: 303 See Other\r\nLocation: %s\r\n' "$QUERY_STRING"
    printf 'Set-Cookie: session=ada; Domain=shop.test; Path=/; Secure; HttpOnly\r\n\r\n'
else
    printf 'Content-Type: text/html\r\n\r\n<form method="post"><button>Log in</button></form>'
fi
SCRIPT

chmod +x cgi-bin/verify cgi-bin/login
exec sh /start
