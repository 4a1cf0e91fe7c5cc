// The OpenID provider `oidc-provider`, whose responses a test can spoil.

import { generateKeyPairSync, sign } from "node:crypto";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import { createServer } from "node:https";
import Provider from "oidc-provider";

export function newKey() {
  return generateKeyPairSync("rsa", { modulusLength: 2048 }).privateKey;
}

export class OpenIdProvider {
  secret = "made up: for+these/tests";
  key = newKey();
  /** By subject, the claims that differ from those of a usual account with that name. */
  claims = {};
  /** The subjects so far. Each has a user ID of its own. */
  subjects = [];
  /** Called with the context of Koa before each response is sent. */
  spoil = null;

  static async start(dir, redirect) {
    const self = new OpenIdProvider();
    const tls = { cert: readFileSync(`${dir}/site.crt`), key: readFileSync(`${dir}/site.key`) };
    self.server = createServer(tls).listen(0, "127.0.0.1");
    await once(self.server, "listening");
    self.issuer = `https://127.0.0.1:${self.server.address().port}`;
    const provider = new Provider(self.issuer, {
      clients: [{ client_id: "godocker", client_secret: self.secret, redirect_uris: [redirect] }],
      jwks: { keys: [self.key.export({ format: "jwk" })] },
      cookies: { keys: [self.secret] },
      pkce: { required: () => true },
      ttl: { AccessToken: 600, Grant: 600, IdToken: 600, Interaction: 600, Session: 600 },
      claims: {
        profile: ["preferred_username", "uidNumber", "gidNumber", "gidNumbers", "groups"],
        email: ["email", "email_verified"],
      },
      findAccount: (_, sub) => ({
        accountId: sub,
        claims: () => ({
          sub, preferred_username: sub, uidNumber: `${self.uid(sub)}`, gidNumber: 24000,
          ...self.claims[sub],
        }),
      }),
    });
    provider.use(async (context, next) => {
      await next();
      // Its pages would load a font from the internet.
      context.set("content-security-policy", "style-src 'unsafe-inline'");
      await self.spoil?.(context);
    });
    self.server.on("request", provider.callback());
    return self;
  }

  uid(subject) {
    if (!this.subjects.includes(subject)) this.subjects.push(subject);
    return 24001 + this.subjects.indexOf(subject);
  }

  stop() {
    this.server.close().closeAllConnections();
  }

  /** From now on, changes each ID token, and signs it again. */
  forge({ header, claims, key = this.key }) {
    this.spoil = ({ path, body }) => {
      if (path !== "/token") return;
      const parts = body.id_token.split(".");
      const signed = [header, claims].map((changes, index) => {
        const part = { ...JSON.parse(Buffer.from(parts[index], "base64url")), ...changes };
        return Buffer.from(JSON.stringify(part)).toString("base64url");
      }).join(".");
      body.id_token = `${signed}.${key ? sign("sha256", signed, key).toString("base64url") : ""}`;
    };
  }
}

/** Goes from the login page through the pages of the provider. */
export async function signOn(page, subject) {
  await page.getByRole("link", { name: "Log in with campus" }).click();
  await page.locator("[name=login]").fill(subject);
  await page.locator("[name=password]").fill("any");
  await page.getByRole("button", { name: "Sign-in" }).click();
  await page.getByRole("button", { name: "Continue" }).click();
}
