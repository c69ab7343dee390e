/** A real OpenID provider on https://localhost, which is another site than 127.0.0.1. */
import { once } from "node:events";
import { writeFileSync } from "node:fs";
import { createServer } from "node:https";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import Provider from "oidc-provider";
import { onTestFinished } from "vitest";
import { temporaryDirectory } from "../harness/temporary-directory.ts";
import { createThirdPartyCa } from "../harness/third-party-ca.ts";

/** Returns the arguments for `kelp user oidc create NAME`. Every login is in the group "ops". */
export async function startOidcProvider(redirectUri: string): Promise<string[]> {
  const ca = await createThirdPartyCa("provider");
  const pem = await ca.issue("CN=localhost");
  const server = createServer({ key: pem, cert: pem });
  await once(server.listen(0, "127.0.0.1"), "listening");
  onTestFinished(() => server.close().closeAllConnections());
  const issuer = `https://localhost:${(server.address() as AddressInfo).port}`;
  const provider = new Provider(issuer, {
    clients: [{ client_id: "kelp", client_secret: "a+secret", redirect_uris: [redirectUri] }],
    pkce: { required: () => true },
    claims: { openid: ["sub"], profile: ["preferred_username"], groups: ["groups"] },
    findAccount: (_, sub) => ({
      accountId: sub,
      claims: () => ({ sub, preferred_username: sub, groups: ["ops"] }),
    }),
  });
  server.on("request", provider.callback());
  const files = Object.entries({ ca: ca.pem, secret: "a+secret" }).flatMap(([name, text]) => {
    const file = join(temporaryDirectory(), name);
    writeFileSync(file, text);
    return [`--${name}-file`, file];
  });
  return [issuer, "--client-id", "kelp", "--scope", "groups", ...files];
}
