# Answers one HTTP request with its head. As `serve.sh sso`, it admits only the session `good`.
# shellcheck shell=sh
head='' length=0
while IFS= read -r line && line=${line%?} && [ -n "$line" ]; do
    head="$head$line
"
    case $line in [Cc]ontent-[Ll]ength:*) length=${line#*: } ;; esac
done
head -c "$length" >/dev/null
status='200 OK' extra='X-Powered-By: sh' body=$head
case $1:$head in
sso:*session=good*) extra='Remote-User: ann' ;;
sso:*session=banned*) status='403 Forbidden' ;;
sso:*) status='302 Found' extra='Location: https://login.test/' ;;
*/missing*) status='404 Not Found' ;;
*/large*) body="$head
$(seq 2000)" ;;
esac
printf 'HTTP/1.1 %s\r\n%s\r\nContent-Type: text/plain\r\n' "$status" "$extra"
printf 'Content-Length: %s\r\nConnection: close\r\n\r\n%s' "${#body}" "$body"
