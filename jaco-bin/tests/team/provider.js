// An OpenID Connect provider on port 9400 of loopback. Its form asks only for an account, which
// `accounts.json` in the working directory describes.

const { generateKeyPairSync, sign } = require("node:crypto");
const { readFileSync } = require("node:fs");

const { default: Provider } = require("oidc-provider");

const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });

const provider = new Provider("http://127.0.0.1:9400", {
  clients: [{
    client_id: "jaco",
    client_secret: "s3cr3t+/ &=",
    redirect_uris: ["https://ops.example.com/oidc/callback"],
  }],
  jwks: { keys: [privateKey.export({ format: "jwk" })] },
  claims: { email: ["email", "email_verified"], profile: ["name"], groups: ["groups"] },
  features: { devInteractions: { enabled: false } },
  pkce: { required: () => true },
  findAccount: (_, sub) => ({
    accountId: sub,
    claims: () => ({ sub, ...JSON.parse(readFileSync("accounts.json"))[sub] }),
  }),
});

provider.use(async (context, next) => {
  if (context.path.startsWith("/interaction/")) {
    return interact(context);
  }

  await next();
  if (context.body?.id_token) {
    context.body.id_token = withAudience(context.body.id_token);
  }
});
provider.listen(9400, "127.0.0.1");

async function interact({ query: { account }, req, res, response }) {
  if (!account) {
    response.body = "<form><input name=account autofocus></form>";
    return;
  }

  const grant = new provider.Grant({ accountId: account, clientId: "jaco" });
  grant.addOIDCScope("openid email profile groups");
  const result = { login: { accountId: account }, consent: { grantId: await grant.save() } };
  response.redirect(await provider.interactionResult(req, res, result));
}

/// Gives the account `elsewhere` a token that is valid, but for another client.
function withAudience(token) {
  const [header, payload] = token.split(".");
  const claims = JSON.parse(Buffer.from(payload, "base64url"));
  if (claims.sub !== "elsewhere") {
    return token;
  }

  const changed = Buffer.from(JSON.stringify({ ...claims, aud: "wiki" })).toString("base64url");
  const text = `${header}.${changed}`;
  return `${text}.${sign("sha256", Buffer.from(text), privateKey).toString("base64url")}`;
}
