/** Fuzzes STS, and S3 requests that use the resulting session tokens and policies. */
import { forkPrng, type Prng, randomChance, randomPick } from "../../../cluster/base/prng.ts";
import type { Credentials } from "../../gateway/s3/auth/signer.ts";
import { HttpConnection } from "./http-connection.ts";
import {
  createDraft,
  type Draft,
  frame,
  frameMalformed,
  mutateDraft,
  sign,
} from "./http-request.ts";
import { mutateJson, mutatePairs, mutateText } from "./mutate.ts";
import type { Target } from "./runner.ts";
import { CONDITIONS, S3_DICTIONARY } from "./s3-requests.ts";

const ACTIONS = ["AssumeRole", "AssumeRoleWithWebIdentity", "GetCallerIdentity", "GetSessionToken"];
const S3_REQUESTS: Readonly<Record<string, (bucket: string) => string>> = {
  SessionCreateBucket: (bucket) => `PUT /${bucket}`,
  SessionListBuckets: () => "GET /",
  SessionPutObject: (bucket) => `PUT /${bucket}/a`,
  SessionGetObject: (bucket) => `GET /${bucket}/a`,
};
const OPERATIONS = ACTIONS.flatMap((action) => [action, ...Object.keys(S3_REQUESTS)]);
const PARAMETERS = Object.entries({ RoleArn: "arn:aws:iam:::role/default", ExternalId: "a" });

function mutateJwt(prng: Prng, jwt: string): string {
  const part = randomPick(prng, jwt.split(".").slice(0, 2));
  const mutated = mutateJson(prng, Buffer.from(part, "base64url").toString());
  return jwt.replace(part, Buffer.from(mutated).toString("base64url"));
}

function stsRequest(prng: Prng, Action: string, isMutated: boolean, jwt: string): Draft {
  const Statement = [
    { Effect: "Allow", Action: "s3:*", Resource: ["arn:aws:s3:::*", "arn:aws:s3::acme:a/*"] },
    {
      Effect: "Deny",
      Action: "s3:Get*",
      NotResource: "arn:aws:s3:::*/b",
      Condition: randomPick(prng, CONDITIONS),
    },
  ];
  const json = JSON.stringify({ Version: "2012-10-17", Statement });
  const Policy = isMutated ? mutateJson(prng, json) : json;
  const fields = Object.entries({
    Action,
    Version: "2011-06-15",
    ...(Action === "AssumeRole" && { RoleSessionName: "fuzz", DurationSeconds: "900", Policy }),
    ...(Action === "AssumeRoleWithWebIdentity" && {
      WebIdentityToken: isMutated ? mutateJwt(prng, jwt) : jwt,
    }),
  });
  const sent =
    isMutated && randomChance(prng, 0.5) ? mutatePairs(prng, fields, PARAMETERS) : fields;
  const body = new URLSearchParams(sent.map(([name, value]): [string, string] => [name, value]));
  return createDraft("POST /", `${body}`, { "content-type": "application/x-www-form-urlencoded" });
}

export function stsTarget(address: string, credentials: Credentials, jwt: string): Target {
  return {
    weight: 1,
    requiredOperations: [...new Set(OPERATIONS)],
    *session(sessionPrng, number) {
      const connection = new HttpConnection(address);
      let session = { ...credentials, token: "" };
      try {
        for (let round = 0; ; round++) {
          for (const operation of OPERATIONS) {
            const prng = forkPrng(sessionPrng);
            const chance = (probability: number) => round > 0 && randomChance(prng, probability);
            const line = S3_REQUESTS[operation]?.(`fuzz-sts-${number}`);
            const token = chance(0.2) ? mutateText(prng, session.token) : session.token;
            const valid =
              line === undefined
                ? stsRequest(prng, operation, chance(0.7), jwt)
                : createDraft(line, "", { "x-amz-security-token": token });
            const draft = chance(0.3) ? mutateDraft(prng, valid, S3_DICTIONARY) : valid;
            const scheme = chance(0.2) ? randomPick(prng, ["v4-query", "v2"] as const) : "v4";
            const keys = line === undefined ? { ...credentials, service: "sts" } : session;
            const signed = sign(prng, draft, scheme, { ...keys, nowMs: Date.now() });
            const wire = chance(0.1) ? frameMalformed(prng, signed) : frame(prng, signed);
            const send = async () => {
              const outcome = await connection.send(wire);
              session = (outcome.isSuccess && readSession(outcome.text)) || session;
              return outcome;
            };
            yield { operation, bytes: wire.bytes, send };
          }
        }
      } finally {
        connection.close();
      }
    },
  };
}

function readSession(response: string) {
  const find = (pattern: RegExp) => pattern.exec(response)?.[1] ?? "";
  const token = find(/<SessionToken>([^<]+)/);
  if (token === "") return undefined;
  return {
    accessKey: find(/<AccessKeyId>([^<]+)/),
    secretKey: find(/<SecretAccessKey>([^<]+)/),
    token,
  };
}
