// An OpenID provider for the tests of single sign-on. Its argument is JSON: `issuer`, `resource`, `secret` and `redirects`.
// Each line of its input replaces the faults that it injects, and is confirmed by a line on standard output.
import { generateKeyPairSync, sign } from "node:crypto";
import readline from "node:readline";
import Provider from "oidc-provider";

// The library's notices would mix with the confirmations.
console.info = console.error;

const { issuer, resource, secret, redirects } = JSON.parse(process.argv[2]);
const newKeys = () => generateKeyPairSync("rsa", { modulusLength: 2048 });
const keys = { first: newKeys(), second: newKeys() };
let faults = {};

const page = (body) => `<!doctype html><title>Provider</title><link rel="icon" href="data:,"><main>${body}</main>`;
const provider = new Provider(issuer, {
  clients: [
    { client_id: "confidential", client_secret: secret, redirect_uris: redirects },
    { client_id: "public", token_endpoint_auth_method: "none", redirect_uris: redirects },
  ],
  jwks: { keys: [{ ...keys.first.privateKey.export({ format: "jwk" }), kid: "first" }] },
  cookies: { keys: ["tests"] },
  pkce: { required: () => true },
  claims: { email: ["email", "email_verified"] },
  conformIdTokenClaims: false,
  ttl: { AccessToken: 3600, AuthorizationCode: 600, Grant: 3600, IdToken: 3600, Interaction: 3600, Session: 3600 },
  findAccount: (_, sub) => ({ accountId: sub, claims: () => ({ sub, email: `${sub}@example.com`, email_verified: true }) }),
  // The library's own pages load fonts from the internet.
  renderError: (context, { error }) => Object.assign(context, { type: "html", body: page(error) }),
  features: {
    devInteractions: { enabled: false },
    // Without `resource`, the access token is opaque.
    resourceIndicators: { getResourceServerInfo: () => ({ scope: "kafka", audience: "kafka", accessTokenFormat: "jwt" }) },
  },
});

// The login form accepts any user but "nobody".
provider.use(async (context, next) => {
  if (!context.path.startsWith("/interaction/")) return next();
  const accountId = context.query.user;
  if (!accountId) return Object.assign(context, { type: "html", body: page('<form><input id="account" name="user"><button>Go</button></form>') });
  const { params } = await provider.interactionDetails(context.req, context.res);
  const grant = new provider.Grant({ accountId, clientId: params.client_id });
  grant.addOIDCScope("openid email");
  grant.addResourceScope(resource, "kafka");
  const result = accountId === "nobody" ? { error: "access_denied" } : { login: { accountId }, consent: { grantId: await grant.save() } };
  context.redirect(await provider.interactionResult(context.req, context.res, result));
});

function withClaims(token, changes) {
  const claims = { ...JSON.parse(Buffer.from(token.split(".")[1], "base64url")), ...changes };
  const header = { alg: "RS256", kid: faults.rotated ? "second" : "first" };
  const signed = [header, claims].map((part) => Buffer.from(JSON.stringify(part)).toString("base64url")).join(".");
  const { privateKey } = faults.rotated || faults.wrong_key ? keys.second : keys.first;
  return `${signed}.${sign("sha256", Buffer.from(signed), privateKey).toString("base64url")}`;
}

provider.use(async (context, next) => {
  if (faults.down && context.path !== "/jwks") {
    context.respond = false;
    return context.req.socket.destroy();
  }
  if (faults.no_basic && context.get("authorization")) return Object.assign(context, { status: 401 });
  await next();
  if (context.path.startsWith("/.well-known/")) Object.assign(context.body, faults.discovery);
  if (context.path === "/jwks" && faults.rotated) {
    context.body = { keys: [...context.body.keys, { ...keys.second.publicKey.export({ format: "jwk" }), kid: "second" }] };
  }
  for (const name of ["id_token", "access_token"]) {
    if (faults[name] && context.body?.[name]) context.body[name] = withClaims(context.body[name], faults[name]);
  }
});

const { hostname, port } = new URL(issuer);
await new Promise((listening) => provider.listen(port, hostname, listening));
for await (const line of readline.createInterface({ input: process.stdin })) {
  faults = JSON.parse(line);
  console.log("ok");
}
process.exit();
