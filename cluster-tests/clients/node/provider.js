// A real provider of OpenID Connect, which can be told to hand out tokens that are not for this sign-in.
const { generateKeyPairSync, sign } = require("node:crypto");
const { once } = require("node:events");
const { readFileSync } = require("node:fs");
const https = require("node:https");

const newKey = () => generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey;

function resigned(token, claims, key) {
  const [header, payload] = token.split(".");
  const changed = { ...JSON.parse(Buffer.from(payload, "base64url")), ...claims };
  const signed = `${header}.${Buffer.from(JSON.stringify(changed)).toString("base64url")}`;
  return `${signed}.${sign("sha256", Buffer.from(signed), key).toString("base64url")}`;
}

/** Its accounts are `EMAIL`, `EMAIL another` and `EMAIL unverified`. Its pages ask for no real password. */
async function startProvider({ url, issuer, certificate, secret }) {
  const { default: Provider } = await import(require.resolve("oidc-provider"));
  // Making a key can take longer than the console waits for an answer.
  const [key, foreignKey, pem] = [newKey(), newKey(), readFileSync(certificate)];
  const provider = new Provider(issuer, {
    clients: [{ client_id: "coffer", client_secret: secret, redirect_uris: [`${url}/login/callback`] }],
    jwks: { keys: [key.export({ format: "jwk" })] },
    pkce: { required: () => true },
    claims: { email: ["email", "email_verified"] },
    findAccount: (_, sub) => ({
      accountId: sub,
      claims: () => ({ sub, email: sub.split(" ")[0], email_verified: !sub.endsWith("unverified") }),
    }),
  });
  const control = { forgery: null };
  provider.use(async (context, next) => {
    await next();
    if (context.body?.id_token && control.forgery) {
      const { isForeignKey, ...claims } = control.forgery;
      context.body.id_token = resigned(context.body.id_token, claims, isForeignKey ? foreignKey : key);
    }
  });
  const server = https.createServer({ key: pem, cert: pem }, provider.callback());
  await once(server.listen(new URL(issuer).port, "127.0.0.1"), "listening");
  control.stop = () => server.close().closeAllConnections();
  return control;
}

module.exports = { startProvider };
