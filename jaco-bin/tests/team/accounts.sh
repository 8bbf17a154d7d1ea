# shellcheck shell=bash
# The provider, the admin and the command line of `long/accounts.rs`.
ops=https://ops.example.com
issuer=http://127.0.0.1:9400

write_accounts() {
    cat >~/accounts.json <<END
{
  "ada": {"email": "ada@example.com", "email_verified": true, "groups": ["staff", "$1"]},
  "guest": {"email": "guest@partner.example", "email_verified": true},
  "unverified": {"email": "guest@partner.example", "email_verified": false},
  "elsewhere": {"email": "other@partner.example", "email_verified": true}
}
END
}

expose() {
    jaco api expose ops.example.com --console --oidc "$1" --client-id jaco --session 1m \
        --group ops=oncall --person '*@partner.example=readers' "${@:2}"
}

# shellcheck disable=SC2154 # run.sh sets `tests`.
prepare() {
    # Chromium aborts its requests when an interface gets an address.
    sysctl --quiet --ignore net.ipv6.conf.default.disable_ipv6=1

    # The provider ends with the host's network namespace.
    write_accounts ops
    (cd && NODE_PATH=~/node_modules setsid --fork node "$tests/team/provider.js" &>provider.log)
    eventually get $issuer/.well-known/openid-configuration >/dev/null

    write_shop
    jaco deploy
    jaco token issue oncall --role operate --deployment shop >/dev/null
    jaco token issue readers --role read --all >/dev/null

    fails 'pass exactly that' expose $issuer/
    fails 'every account' expose $issuer --group '*=readers'
    fails "provider's issuer" expose http://auth.example.com
    echo 's3cr3t+/ &=' | expose $issuer --client-secret
    prints 'Redirect URI: https://ops.example.com/oidc/callback' expose $issuer
    omits 's3cr3t|client_secret' jaco api status -o json
    eventually get --head $ops/
}

# Runs jaco as on a laptop, without the node's socket.
laptop() { env --unset JACO_SOCKET jaco --context ops.example.com "$@"; }

begin_login() {
    setsid --fork jaco login ops.example.com &>~/login.log
    eventually grep ^https ~/login.log >~/login-url
}

login_has_her_rights() {
    eventually prints 'Signed in as ada@example.com.*role operate' cat ~/login.log
    laptop restart shop/web --no-wait
    fails permission_denied laptop env list shop --show-secrets
    prints 'ada@example.com \(via oncall\)' jaco audit --type restart
}

login_expires() { eventually fails 'jaco login' laptop status; }

remove_ada_from_her_group() { write_accounts former; }

forged_returns_are_refused() {
    fails 'repeat --oidc' jaco api expose ops.example.com
    local state
    state=$(printf 'A%.0s' {1..43})
    fails 'began in another browser' get "$ops/oidc/callback?code=stolen&state=$state"
    fails invalid_grant get --header "Origin: $ops" $ops/oidc/token \
        --data "{\"code\": \"stolen\", \"secret\": \"$state\"}"
}
