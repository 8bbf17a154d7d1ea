# shellcheck shell=bash
# Installs WordPress and uploads files. Each upload is a file in one volume and a row in the other.
site=http://blog.test

prepare() {
    http "$site/wp-admin/install.php?step=2" --data weblog_title=Notes --data user_name=ann \
        --data admin_password=correct-horse --data admin_password2=correct-horse \
        --data admin_email=ann@blog.test | contains wp-login.php
}

fetch() { http "$site/?feed=rss2" | contains '<title>Notes</title>'; }

# Calls a method of the XML-RPC API with one structure as its argument.
call() {
    local values=("<int>1</int>" ann correct-horse "<struct>$2</struct>")
    http "$site/xmlrpc.php" --header 'Content-Type: text/xml' --data-binary "<?xml version=\"1.0\"?>
        <methodCall><methodName>$1</methodName><params>
        $(printf '<param><value>%s</value></param>' "${values[@]}")
        </params></methodCall>"
}

member() { printf '<member><name>%s</name><value>%s</value></member>' "$1" "$2"; }

store() {
    local bits
    bits="<base64>$(base64 <<<"$1")</base64>"
    call wp.uploadFile "$(member name "$1.txt"; member type text/plain; member bits "$bits")" |
        contains "/$1.txt"
}

verify() {
    http --head "$site/wp-login.php" | tr A-Z a-z | contains "x-release: $RELEASE"

    local files
    files=$(call wp.getMediaLibrary "$(member number '<int>10000</int>')" |
        grep -o "$site/wp-content/uploads/[^<]*" | sort -u)
    http $files | contains_keys "$@"
}
