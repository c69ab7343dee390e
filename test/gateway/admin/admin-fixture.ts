/** An admin server over an in-memory object store, with users stored on a real monitor. */
import { randomBytes } from "node:crypto";
import { SILENT_LOG } from "../../../cluster/base/log.ts";
import type { HealthReport } from "../../../cluster/message/query.ts";
import { Metrics } from "../../../cluster/runtime/metrics.ts";
import { realClock } from "../../../cluster/runtime/real-clock.ts";
import { AdminServer } from "../../../gateway/admin/server.ts";
import { addGatewayMetrics } from "../../../gateway/daemon/gateway-metrics.ts";
import { Authenticator } from "../../../gateway/s3/auth/authenticator.ts";
import type { Gateway } from "../../../gateway/s3/handlers/gateway.ts";
import { createKeyPair, newUser } from "../../../gateway/users/user.ts";
import { UserDirectory } from "../../../gateway/users/user-directory.ts";
import { UserSeal } from "../../../gateway/users/user-seal.ts";
import { UserStore } from "../../../gateway/users/user-store.ts";
import { KelpCluster } from "../../cli/kelp-cluster.ts";
import { GatewayFixture } from "../s3/handlers/gateway-fixture.ts";
import { type ClientResponse, S3Caller } from "../s3/handlers/s3-caller.ts";
import { INDEX_POOL } from "../store/fake-cluster.ts";

const fail = (error: unknown): never => {
  throw error;
};

export const HEALTH: HealthReport = {
  status: "HEALTH_WARN",
  checks: [
    {
      code: "OSD_DOWN",
      severity: "HEALTH_WARN",
      summary: "1 OSD is down",
      explanation: "It does not answer.",
      command: "kelp osd tree",
      count: 1,
      details: ["osd.3"],
      isMuted: false,
    },
  ],
};

interface Parts {
  readonly server: AdminServer;
  readonly gateway: Gateway;
  readonly cluster: KelpCluster;
  readonly users: UserDirectory;
  readonly host: string;
}

export class AdminFixture {
  readonly server: AdminServer;
  readonly gateway: Gateway;
  readonly #parts: Parts;

  private constructor(parts: Parts) {
    this.server = parts.server;
    this.gateway = parts.gateway;
    this.#parts = parts;
  }

  /** Creates the admin user root and the ordinary user bob. Access keys equal the user names. */
  static async start(): Promise<AdminFixture> {
    const cluster = await KelpCluster.start({ withController: false });
    const { client } = cluster;
    const seal = new UserSeal(cluster.key);
    const store = new UserStore({ client, seal, randomBytes });
    for (const name of ["root", "bob"]) {
      const given = { accessKey: name, secretKey: secretOf(name), createdMs: 1, randomBytes };
      const isAdmin = name === "root";
      await store.create(newUser({ name, isAdmin, keys: [createKeyPair(given)], createdMs: 1 }));
    }
    const users = new UserDirectory({ client, seal, log: SILENT_LOG, onFailure: fail });
    await users.loaded();
    const fixture = new GatewayFixture(realClock);
    const metrics = new Metrics();
    const gateway: Gateway = {
      ...fixture.gateway,
      users,
      authenticator: new Authenticator({ findKey: (accessKey) => users.byAccessKey(accessKey) }),
      observe: addGatewayMetrics(metrics),
    };
    const listing = { client: fixture.gateway.client, pool: INDEX_POOL };
    const health = async () => HEALTH;
    const server = await AdminServer.create({ gateway, store, listing, metrics, health });
    const host = await server.listen("127.0.0.1:0");
    return new AdminFixture({ server, gateway, cluster, users, host });
  }

  async close(): Promise<void> {
    const { server, users, cluster } = this.#parts;
    await server.close();
    await users.stop();
    await cluster.stop();
  }

  /** Sends a request as root, with `body` as JSON. */
  async request(method: string, path: string, body?: unknown): Promise<ClientResponse> {
    return await this.caller().send(method, path, body === undefined ? "" : JSON.stringify(body));
  }

  /** Returns a client for the named user. With an empty name, requests are unsigned. */
  caller(name = "root", secretKey = secretOf(name)): S3Caller {
    const { host } = this.#parts;
    return new S3Caller({
      host,
      credentials: name === "" ? undefined : { accessKey: name, secretKey },
      wallMs: Date.now,
      send: async ({ method, rawPath, rawQuery, headers }, body) => {
        const url = `http://${host}${rawPath}${rawQuery === "" ? "" : `?${rawQuery}`}`;
        const given = Object.entries(headers).flatMap(([header, value]): [string, string][] =>
          value === undefined || /^(?:host|content-length)$/.test(header) ? [] : [[header, value]],
        );
        const sent = body.byteLength === 0 ? null : Buffer.from(body);
        const response = await fetch(url, { method, headers: given, body: sent });
        const bytes = new Uint8Array(await response.arrayBuffer());
        return { status: response.status, headers: Object.fromEntries(response.headers), bytes };
      },
    });
  }
}

export function json({ text }: ClientResponse) {
  return text === "" ? undefined : JSON.parse(text);
}

/** Returns the HTTP status and the error code. */
export function statusAndCode(response: ClientResponse) {
  return [response.status, json(response)?.code];
}

function secretOf(name: string): string {
  return `${name}-${name}`.padEnd(8, "-");
}
