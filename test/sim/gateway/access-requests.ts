/** Random mutations for the gateway-access scenario, and their encoding as S3 requests. */
import { toHex } from "../../../cluster/base/bytes.ts";
import {
  type Prng,
  randomBetween,
  randomBytes,
  randomChance,
  randomPick,
} from "../../../cluster/base/prng.ts";
import type { ClientResponse, S3Caller } from "../../gateway/s3/handlers/s3-caller.ts";
import {
  type Action,
  type BucketModel,
  type Mutation,
  type Rule,
  type Settings,
  type Statement,
  USERS,
} from "./access-model.ts";

export const KEYS = ["a", "b", "c"];
export const MAX_BODY_BYTES = 100;

const TAG = "<Tag><Key>expire</Key><Value>yes</Value></Tag>";
const POLICY_ACTIONS: Readonly<Record<Action, readonly string[]>> = {
  read: ["s3:GetObject", "s3:GetObjectVersion"],
  put: ["s3:PutObject"],
  delete: ["s3:DeleteObject"],
  deleteVersion: ["s3:DeleteObjectVersion"],
  setAcl: ["s3:PutObjectAcl", "s3:PutObjectVersionAcl"],
  setTag: ["s3:PutObjectTagging", "s3:PutObjectVersionTagging"],
  configure: [
    "s3:PutBucketAcl",
    "s3:PutBucketPolicy",
    "s3:DeleteBucketPolicy",
    "s3:PutLifecycleConfiguration",
  ],
};
const ACTIONS = Object.keys(POLICY_ACTIONS) as Action[];

export interface AccessRequest {
  readonly bucket: BucketModel;
  readonly user: string;
  readonly key: string;
  readonly mutation: Mutation;
}

export function randomRequest(prng: Prng, bucket: BucketModel): AccessRequest {
  const key = randomPick(prng, KEYS);
  const versions = bucket.versionsOf(key);
  const target = versions[randomPick(prng, [0, 0, 0, 1, 2])] ?? versions[0];
  const { id = "null", owner = bucket.spec.owner } = target ?? {};
  const [isPublic, isTagged] = [randomChance(prng, 0.5), randomChance(prng, 0.5)];
  const body = toHex(
    randomBytes(prng, randomBetween(prng, MAX_BODY_BYTES / 4, MAX_BODY_BYTES / 2)),
  );
  const put = { action: "put", body, isPublic, isTagged } as const;
  const deleteVersion = { action: "deleteVersion", id } as const;
  const mutation = randomPick<Mutation>(prng, [
    put,
    put,
    put,
    { action: "configure", settings: randomSettings(prng, bucket.spec.owner) },
    ...(target === undefined
      ? []
      : ([
          { action: "delete" },
          { action: "setAcl", id, isPublic },
          { action: "setTag", id, isTagged },
        ] as const)),
    ...(versions.length > 1 ? [deleteVersion, deleteVersion, deleteVersion] : []),
  ]);
  // Favor a user who is allowed, so that most requests get as far as the commit.
  const favored = mutation.action.startsWith("set") ? owner : bucket.spec.owner;
  return { bucket, key, mutation, user: randomPick(prng, [favored, favored, ...USERS]) };
}

function randomSettings(prng: Prng, owner: string): Partial<Settings> {
  const subset = <T>(items: readonly T[], chance: number) =>
    items.filter(() => randomChance(prng, chance));
  const others = USERS.filter((user) => user !== owner);
  const statements = others.flatMap((user) =>
    ACTIONS.map(
      (action): Statement => ({ user, action, effect: randomChance(prng, 0.7) ? "Allow" : "Deny" }),
    ),
  );
  const rules: Rule[] = [
    { type: "current", days: randomBetween(prng, 1, 3), needsTag: randomChance(prng, 0.5) },
    { type: "noncurrent", days: 1, retained: randomPick(prng, [0, 0, 1, 2]) },
    { type: "marker" },
  ];
  return randomPick<Partial<Settings>>(prng, [
    { writers: subset(others, 0.7) },
    { policy: subset(statements, randomPick(prng, [0, 0.3, 0.6])) },
    { rules: subset(rules, 0.65) },
  ]);
}

export function sendRequest(
  prng: Prng,
  caller: S3Caller,
  request: AccessRequest,
): Promise<ClientResponse> {
  const { bucket, key, mutation } = request;
  const { name } = bucket.spec;
  const path = `/${name}/${key}`;
  switch (mutation.action) {
    case "put": {
      const tags = mutation.isTagged ? { "x-amz-tagging": "expire=yes" } : {};
      return caller.put(path, mutation.body, { ...aclHeader(mutation), ...tags });
    }
    case "delete":
      return randomChance(prng, 0.5)
        ? caller.delete(path)
        : caller.post(`/${name}?delete`, `<Delete><Object><Key>${key}</Key></Object></Delete>`);
    case "deleteVersion":
      return caller.delete(`${path}?versionId=${mutation.id}`);
    case "setAcl":
      return caller.put(`${path}?acl&versionId=${mutation.id}`, "", aclHeader(mutation));
    case "setTag": {
      const body = `<Tagging><TagSet>${mutation.isTagged ? TAG : ""}</TagSet></Tagging>`;
      return caller.put(`${path}?tagging&versionId=${mutation.id}`, body);
    }
    case "configure":
      return sendSettings(caller, bucket, mutation.settings);
  }
}

function aclHeader({ isPublic }: { readonly isPublic: boolean }) {
  return { "x-amz-acl": isPublic ? "public-read" : "private" };
}

function sendSettings(
  caller: S3Caller,
  { spec: { name, owner } }: BucketModel,
  { writers, policy, rules = [] }: Partial<Settings>,
): Promise<ClientResponse> {
  if (writers !== undefined) {
    const grantees = [owner, ...writers].map((user) => `id=${user}`).join(",");
    return caller.put(`/${name}?acl`, "", { "x-amz-grant-write": grantees });
  }
  if (policy !== undefined) {
    if (policy.length === 0) return caller.delete(`/${name}?policy`);
    const statements = policy.map(({ effect, user, action }) => ({
      Effect: effect,
      Principal: { AWS: `arn:aws:iam:::user/${user}` },
      Action: POLICY_ACTIONS[action],
      Resource: [`arn:aws:s3:::${name}`, `arn:aws:s3:::${name}/*`],
    }));
    return caller.put(
      `/${name}?policy`,
      JSON.stringify({ Version: "2012-10-17", Statement: statements }),
    );
  }
  if (rules.length === 0) return caller.delete(`/${name}?lifecycle`);
  const xml = rules.map((rule) => `<Rule><Status>Enabled</Status>${ruleXml(rule)}</Rule>`).join("");
  return caller.put(
    `/${name}?lifecycle`,
    `<LifecycleConfiguration>${xml}</LifecycleConfiguration>`,
  );
}

function ruleXml(rule: Rule): string {
  switch (rule.type) {
    case "current":
      return `<Filter>${rule.needsTag ? TAG : ""}</Filter><Expiration><Days>${rule.days}</Days></Expiration>`;
    case "noncurrent": {
      const retained = `<NewerNoncurrentVersions>${rule.retained}</NewerNoncurrentVersions>`;
      const limits = `<NoncurrentDays>${rule.days}</NoncurrentDays>${rule.retained > 0 ? retained : ""}`;
      return `<Filter/><NoncurrentVersionExpiration>${limits}</NoncurrentVersionExpiration>`;
    }
    case "marker":
      return "<Filter/><Expiration><ExpiredObjectDeleteMarker>true</ExpiredObjectDeleteMarker></Expiration>";
  }
}
