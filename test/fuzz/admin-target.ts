/** Fuzzes the admin API. Each session works on a user of its own. */
import { forkPrng, randomChance, randomPick } from "../../cluster/base/prng.ts";
import type { Credentials } from "../gateway/s3/auth/signer.ts";
import { HttpConnection } from "./http-connection.ts";
import {
  createDraft,
  type Draft,
  frame,
  frameMalformed,
  mutateDraft,
  sign,
} from "./http-request.ts";
import type { Target } from "./runner.ts";

const DICTIONARY = {
  query: Object.entries({ after: "1.6162", tenant: "acme" }),
  headers: Object.entries({ "content-type": "application/json", expect: "100-continue" }),
};

function adminRequests(name: string): Record<string, Draft> {
  const json = (line: string, body: object) =>
    createDraft(line, JSON.stringify(body), { "content-type": "application/json" });
  const user = `/v1/users/${name}`;
  const settings = {
    displayName: "Fuzz",
    email: `${name}@example.com`,
    bucketsMax: 5,
    quota: { bytesMax: 1_000, objectsMax: 10 },
  };
  return {
    AdminCreateUser: json("POST /v1/users", {
      name,
      id: name,
      tenant: "",
      reuseId: true,
      ...settings,
    }),
    AdminGetUser: createDraft(`GET ${user}`),
    AdminUpdateUser: json(`PATCH ${user}`, { isSuspended: true, ...settings }),
    AdminGetUsage: createDraft(`GET ${user}/usage`),
    AdminCreateKey: json(`POST ${user}/keys`, { accessKey: name, secretKey: "fuzz-secret" }),
    AdminDeleteKey: createDraft(`DELETE ${user}/keys/${name}`),
    AdminDeleteUser: createDraft(`DELETE ${user}`),
    AdminListUsers: createDraft("GET /v1/users"),
    AdminListBuckets: createDraft("GET /v1/buckets?after=0."),
    AdminGetBucket: createDraft("GET /v1/buckets/fuzz-1?tenant="),
    AdminGetHealth: createDraft("GET /v1/health"),
    AdminGetMetrics: createDraft("GET /v1/metrics"),
    AdminGetOpenApi: createDraft("GET /v1/openapi.json"),
  };
}

export function adminTarget(address: string, credentials: Credentials): Target {
  return {
    weight: 1,
    requiredOperations: Object.keys(adminRequests("")),
    *session(sessionPrng, number) {
      const connection = new HttpConnection(address);
      try {
        for (let round = 0; ; round++) {
          for (const [operation, valid] of Object.entries(adminRequests(`fuzz${number}`))) {
            const prng = forkPrng(sessionPrng);
            const chance = (probability: number) => round > 0 && randomChance(prng, probability);
            const draft = chance(0.6) ? mutateDraft(prng, valid, DICTIONARY) : valid;
            const scheme = chance(0.1) ? randomPick(prng, ["anonymous", "v2"] as const) : "v4";
            const signed = sign(prng, draft, scheme, { ...credentials, nowMs: Date.now() });
            const wire = chance(0.1) ? frameMalformed(prng, signed) : frame(prng, signed);
            yield { operation, bytes: wire.bytes, send: () => connection.send(wire) };
          }
        }
      } finally {
        connection.close();
      }
    },
  };
}
