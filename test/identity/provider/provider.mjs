// A real OpenID Connect issuer on loopback, with the clients of docs/ops/identity.md. Each start has a new key.
//
//   node provider.mjs ISSUER_URL SECRET TOKEN_SECONDS REDIRECT_URL

import { generateKeyPairSync, randomUUID } from "node:crypto";
import { createServer } from "node:http";
import Provider from "oidc-provider";

const [issuer, secret, seconds, redirect] = process.argv.slice(2);
const lifetime = Number(seconds);
const { privateKey } = generateKeyPairSync("rsa", { modulusLength: 2048 });

/** @type {Record<string, string[]>} */
const groups = { ann: ["staff", "billing"], eve: ["staff"] };

const provider = new Provider(issuer, {
  jwks: { keys: [privateKey.export({ format: "jwk" })] },
  cookies: { keys: [randomUUID()] },
  clients: [
    { client_id: "shop", client_secret: secret, grant_types: ["client_credentials"], response_types: [] },
    { client_id: "logd-console", client_secret: secret, grant_types: ["authorization_code", "refresh_token"], redirect_uris: [redirect] },
  ],
  claims: { openid: ["sub"], email: ["email", "email_verified"], groups: ["groups"] },
  conformIdTokenClaims: false, // the ID token has the claims of all scopes
  findAccount: (_, id) => ({
    accountId: id,
    claims: () => ({ sub: id, email: `${id}@example.org`, email_verified: true, groups: groups[id] }),
  }),
  issueRefreshToken: () => true,
  ttl: { ClientCredentials: lifetime, AccessToken: lifetime, IdToken: lifetime },
  features: {
    devInteractions: { enabled: false }, // its pages load fonts from the internet
    clientCredentials: { enabled: true },
    resourceIndicators: {
      defaultResource: (_, client) => (client.clientId === "shop" ? "urn:logd-prod" : []),
      getResourceServerInfo: (_, resource) => ({ audience: resource.replace("urn:", ""), scope: "", accessTokenFormat: "jwt" }),
    },
  },
});

/**
 * Asks for a name, and signs that person in.
 * @param {import("node:http").IncomingMessage} request
 * @param {import("node:http").ServerResponse} response
 */
async function logIn(request, response) {
  const accountId = new URL(request.url ?? "", issuer).searchParams.get("name");
  if (!accountId) {
    response.setHeader("Content-Type", "text/html");
    response.end('<!doctype html><title>Log in</title><form><input name="name"></form>');
    return;
  }
  const { params } = await provider.interactionDetails(request, response);
  const grant = new provider.Grant({ accountId, clientId: String(params.client_id) });
  grant.addOIDCScope(String(params.scope));
  await provider.interactionFinished(request, response, { login: { accountId }, consent: { grantId: await grant.save() } });
}

const serve = provider.callback();
const { hostname, port } = new URL(issuer);
createServer((request, response) => (request.url?.startsWith("/interaction/") ? logIn : serve)(request, response)).listen(Number(port), hostname);
