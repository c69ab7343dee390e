/** The two calls of Keystone's v3 API that a gateway makes. */
import { Secret } from "../../../cluster/config/config-value.ts";
import { parseKeystoneConfig } from "../../../gateway/swift/keystone-config.ts";

export const CONFIG_TEXT = JSON.stringify({
  url: "http://keystone.test/",
  user: "kelp",
  passwordFile: "password",
  operatorRoles: ["Member"],
  cacheSeconds: 60,
});

export function tokenBody(
  project: string,
  user: string,
  roles: string[],
  more: object = {},
): string {
  const token = {
    project: { id: project, name: `project-${project[0]}`, domain: { id: "default" } },
    user: { id: user, name: `user-${user}`, domain: { id: "default" } },
    roles: roles.map((name) => ({ name })),
    expires_at: "2096-01-01T00:00:00.000000Z",
  };
  return JSON.stringify({ token: { ...token, ...more } });
}

export class FakeKeystone {
  readonly config = { ...parseKeystoneConfig(CONFIG_TEXT), password: new Secret("password") };
  /** The response body for each valid token. */
  readonly tokens = new Map<string, string>();
  /** The methods of the requests so far. */
  readonly requests: string[] = [];
  serviceToken = "service";
  state: "up" | "hanging" | "refusing logins" = "up";

  readonly fetch = async (_url: string, init: RequestInit): Promise<Response> => {
    this.requests.push(init.method ?? "GET");
    if (this.state === "hanging") {
      await new Promise((_, reject) => init.signal?.addEventListener("abort", reject));
    }
    if (init.method === "POST") {
      const status = this.state === "up" ? 201 : 401;
      return new Response("{}", { status, headers: { "x-subject-token": this.serviceToken } });
    }
    const headers = new Headers(init.headers);
    if (headers.get("x-auth-token") !== this.serviceToken) return new Response("", { status: 401 });
    const body = this.tokens.get(headers.get("x-subject-token") ?? "");
    return new Response(body ?? "", { status: body === undefined ? 404 : 200 });
  };
}
