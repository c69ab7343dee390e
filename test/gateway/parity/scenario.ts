/** Generated credentials, policies and bucket states, and the Swift requests that are sent to them. */
import { createPrng, randomChance, randomPick } from "../../../cluster/base/prng.ts";
import type { BucketGrant } from "../../../gateway/store/bucket-grants.ts";
import { TAR_END, tarEntry } from "../swift/swift-caller.ts";

export type Request = readonly [
  method: string,
  path: string,
  headers?: Record<string, string>,
  body?: string | Uint8Array,
];

export interface Scenario {
  /** Alice owns the buckets. An empty name is anonymous. */
  readonly user: "alice" | "bob" | "";
  readonly history: (typeof HISTORIES)[number];
  /** The statements of the policy of "box". */
  readonly bucketPolicy: readonly object[];
  readonly keyPolicy?: readonly object[];
  /** The canned S3 ACL of "box" and its objects. */
  readonly acl?: string;
  readonly containerAcl?: "read" | "write";
  /** A grant on "box" to a group of bob's. */
  readonly grant?: Pick<BucketGrant, "access" | "prefix">;
  readonly readsAllBuckets?: boolean;
}

const HISTORIES = [
  "off",
  "enabled",
  "suspended",
  "locked",
  "x-versions-location",
  "x-history-location",
] as const;

const deny = (Action: string, Condition?: object) => ({ Effect: "Deny", Action, Condition });

const RESTRICTIONS: readonly object[] = [
  ...[
    "GetObject*",
    "GetObjectVersion",
    "PutObject",
    "DeleteObject*",
    "DeleteObjectVersion",
    "List*",
    "ListBucketVersions",
    "PutBucket*",
    "CreateBucket",
  ].map((action) => deny(`s3:${action}`)),
  { ...deny("s3:*Object*"), Resource: "arn:aws:s3:::box/private/*" },
  deny("s3:GetObject*", { StringEquals: { "s3:ExistingObjectTag/secret": "yes" } }),
  deny("s3:*ObjectVersion", { StringLike: { "s3:VersionId": "0*" } }),
  deny("s3:List*", { StringNotLike: { "s3:prefix": "shared/*" } }),
  deny("s3:List*", { StringNotEquals: { "s3:delimiter": "/" } }),
  deny("s3:PutObject", { Null: { "s3:if-none-match": true } }),
  deny("s3:PutObject", { StringLike: { "s3:x-amz-copy-source": ["box/private/*", "vault/*"] } }),
  deny("s3:PutObject", { StringEquals: { "s3:x-amz-metadata-directive": "REPLACE" } }),
  deny("s3:PutObject", { Null: { "s3:x-amz-server-side-encryption": true } }),
  deny("s3:PutObject", { Null: { "s3:x-amz-server-side-encryption": false } }),
  deny("s3:PutObject", { StringEquals: { "s3:x-amz-storage-class": "STANDARD" } }),
  deny("s3:PutObject", { Bool: { "s3:ObjectCreationOperation": true } }),
  deny("s3:*", { IpAddress: { "aws:SourceIp": "0.0.0.0/0" } }),
  deny("s3:*", { StringEquals: { "s3:ResourceAccount": "alice" } }),
];

/** The ways in which a credential gets access. */
const GRANTS: readonly Partial<Scenario>[] = [
  { user: "alice" },
  { user: "alice", keyPolicy: [{ Action: "s3:PutObject" }] },
  { user: "alice", keyPolicy: [{ Resource: "arn:aws:s3:::box/shared/*" }] },
  { user: "bob", bucketPolicy: [{}] },
  { user: "bob", acl: "public-read-write" },
  { user: "bob", containerAcl: "read" },
  { user: "bob", containerAcl: "write" },
  { user: "bob", grant: { access: "read", prefix: "" } },
  { user: "bob", grant: { access: "write", prefix: "shared/" } },
  { user: "bob", readsAllBuckets: true },
  { user: "alice", readsAllBuckets: true },
  { user: "", acl: "public-read" },
  { user: "", containerAcl: "read" },
];

/** Each grant alone, and each restriction on the owner, without and with versioning. */
export const BASIC_SCENARIOS: readonly Scenario[] = [
  ...GRANTS.flatMap((grant) =>
    (["off", "enabled", "locked", "x-versions-location"] as const).map((history) => ({
      history,
      ...grant,
    })),
  ),
  ...RESTRICTIONS.flatMap((restriction) => [
    { history: "off", keyPolicy: [{}, restriction] } as const,
    { history: "enabled", bucketPolicy: [restriction] } as const,
  ]),
].map((fields) => ({ user: "alice", bucketPolicy: [], ...fields }));

/** Combines two grants with restrictions in the bucket's policy and the key's. */
export function generateScenario(seed: number): Scenario {
  const prng = createPrng(seed);
  const restrictions = () => RESTRICTIONS.filter(() => randomChance(prng, 0.05));
  const grant = { ...randomPick(prng, GRANTS), ...randomPick(prng, GRANTS) };
  return {
    user: "alice",
    ...grant,
    history: randomPick(prng, HISTORIES),
    bucketPolicy: [...(grant.bucketPolicy ?? []), ...restrictions()],
    ...(randomChance(prng, 0.5) && {
      keyPolicy: [...(grant.keyPolicy ?? [{}]), ...restrictions()],
    }),
  };
}

/** `oldId` is the ID of the first version of box/shared/a. */
export function swiftRequests(oldId: string): Request[] {
  const old = `/box/shared/a?version-id=${oldId}`;
  const objects = ["box/shared/a", "box/private/b", "vault/c", "box/shared/dynamic"];
  const listings = [
    "",
    "&versions",
    "&prefix=shared/",
    "&prefix=shared/&path=private",
    "&delimiter=/",
  ];
  const options = [
    {},
    { "if-none-match": "*" },
    { "x-delete-after": "100" },
    { "x-object-manifest": "box/private/" },
  ];
  return [
    ["GET", "/"],
    ["HEAD", "/box?prefix=shared/"],
    ...listings.map((query): Request => ["GET", `/box?format=json${query}`]),
    ["GET", "/box/shared/static"],
    ...["GET", "HEAD", "PUT", "DELETE"].map((method): Request => [method, old]),
    ...objects.flatMap((path): Request[] => [
      ["GET", `/${path}`],
      ["COPY", `/${path}`, { destination: "box/shared/new" }],
    ]),
    ["PUT", "/box/shared/a", { "x-copy-from": "box/private/b", "x-fresh-metadata": "true" }],
    ...options.flatMap((headers): Request[] => [
      ["PUT", "/box/shared/a", headers, "uploaded"],
      ["POST", "/box/shared/a", headers],
    ]),
    ["POST", "/box/private/b"],
    ["PUT", "/box/private/new", { "if-none-match": "*" }, "uploaded"],
    ["PUT", "/box/shared/new?multipart-manifest=put", {}, '[{"path":"/box/private/b"}]'],
    [
      "PUT",
      "/box?extract-archive=tar",
      {},
      Buffer.concat([tarEntry("private/b", "uploaded"), TAR_END]),
    ],
    ["DELETE", "/box/shared/a"],
    ["DELETE", "/box/shared/static?multipart-manifest=delete"],
    ["POST", "/box?bulk-delete", {}, "box/private/b\nvault/c\nvault"],
    ["POST", "/box", { "x-versions-enabled": "false" }],
    ["POST", "/box", { "x-container-read": ".r:*" }],
    ["PUT", "/created"],
  ];
}
