/** Builds the buckets of a scenario, and reads their state without authorization. */
import { expect } from "vitest";
import { indexClass } from "../../../client/class/bucket-index/index-class.ts";
import { positionOfPrefix } from "../../../client/class/bucket-index/index-keys.ts";
import type { IndexedVersion } from "../../../client/class/bucket-index/index-values.ts";
import { formatVersionId } from "../../../client/class/bucket-index/version-id.ts";
import { Secret } from "../../../cluster/config/config-value.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import type { ObjectMetadata } from "../../../gateway/service/object-metadata.ts";
import { groupGranteeId, storedGrants } from "../../../gateway/store/bucket-grants.ts";
import { collectPages } from "../../../gateway/store/bucket-index.ts";
import type { Bucket } from "../../../gateway/store/buckets.ts";
import { REQUEST_IDS } from "../http/assembled-gateway.ts";
import { identityPolicyJson, policyJson } from "../s3/access/fixture.ts";
import { SSE } from "../s3/handlers/customer-key.ts";
import { ENABLE_VERSIONING, type GatewayFixture } from "../s3/handlers/gateway-fixture.ts";
import type { ClientResponse, S3Caller } from "../s3/handlers/s3-caller.ts";
import { logIn, startContainer } from "../swift/swift-caller.ts";
import type { Request, Scenario } from "./scenario.ts";

const RETENTION = "<DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention>";
const LOCK = `<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>${RETENTION}</Rule></ObjectLockConfiguration>`;

/** Actions that are allowed in addition to the scenario's, by bucket. */
export type Allowances = Partial<Record<"box" | "vault", readonly string[]>>;

export function send(caller: S3Caller, [method, path, headers, body]: Request) {
  return caller.send(method, path, body, headers);
}

async function succeed(request: Promise<ClientResponse>): Promise<ClientResponse> {
  const response = await request;
  expect(response.status, response.text).toBeLessThan(300);
  return response;
}

/** The same scenario always gives the same version IDs. */
export async function buildWorld(scenario: Scenario, allowances: Allowances = {}) {
  const {
    user,
    history,
    acl = "private",
    containerAcl,
    bucketPolicy,
    keyPolicy,
    grant,
    readsAllBuckets,
  } = scenario;
  const { fixture, alice, anonymous, s3 } = await startContainer();
  const configure = (name: string, value: string) =>
    succeed(alice.post("/box", "", { [name]: value }));
  let count = 0;
  // A version's data and metadata are one unique secret, which shows where they end up.
  const put = (path: string, headers = {}) => {
    const secret = `secret${count++}`;
    return succeed(s3.put(path, secret, { "x-amz-meta-secret": secret, ...headers }));
  };
  await succeed(s3.put("/vault"));
  if (acl !== "private") await succeed(s3.put("/box?acl", "", { "x-amz-acl": acl }));
  if (["enabled", "suspended", "locked"].includes(history))
    await succeed(s3.put("/box?versioning", ENABLE_VERSIONING));
  const oldId = (await put("/box/shared/a")).versionId || "null";
  await put("/box/shared/a", { "x-amz-acl": acl });
  await put("/box/private/b", { "x-amz-tagging": "secret=yes", [SSE]: "AES256" });
  await put("/box/private/d");
  await put("/vault/c");
  await succeed(alice.put("/box/shared/dynamic", "", { "x-object-manifest": "box/private/" }));
  await succeed(alice.put("/box/shared/static?multipart-manifest=put", '[{"path":"/vault/c"}]'));
  if (history === "suspended") await configure("x-versions-enabled", "false");
  if (history === "locked") await succeed(s3.put("/box?object-lock", LOCK));
  if (history.startsWith("x-")) {
    await configure(history, "vault");
    await put("/vault/008shared/a/0");
  }
  if (containerAcl === "read") await configure("x-container-read", user || ".r:*,.rlistings");
  if (containerAcl === "write") await configure("x-container-write", "bob");
  for (const name of ["box", "vault"] as const) {
    const statements = [
      ...(name === "box" ? bucketPolicy : []),
      ...(allowances[name] ?? []).map((Action) => ({ Action })),
    ];
    if (statements.length > 0) await succeed(s3.put(`/${name}?policy`, policyJson(...statements)));
  }
  if (grant !== undefined) {
    const { buckets } = fixture.gateway;
    const stored = encode(storedGrants, [
      { type: "group", name: "team", granteeId: groupGranteeId("team"), ...grant },
    ]);
    await buckets.set(await buckets.get({ tenant: "", name: "box" }), "grants", stored);
    fixture.changeUser("bob", { groups: ["team"] });
  }
  if (user !== "") {
    const policy = keyPolicy && identityPolicyJson(...keyPolicy);
    fixture.changeUser(user, {
      keys: [
        { accessKey: user, secretKey: new Secret(user), createdMs: 0, policy, readsAllBuckets },
      ],
    });
  }
  const swift = user === "" ? anonymous : await logIn(fixture.gateway, user);
  return { fixture, oldId, swift, s3: fixture.caller(user) };
}

export interface StoredVersion extends IndexedVersion {
  readonly bucket: Bucket;
  readonly key: string;
  readonly path: string;
  readonly pathWithId: string;
  readonly isCurrent: boolean;
  readonly metadata: ObjectMetadata | undefined;
  readonly text: string;
}

export interface State {
  readonly buckets: Map<string, Bucket>;
  readonly versions: Map<string, StoredVersion>;
}

export async function readState({ gateway: { buckets, objects } }: GatewayFixture): Promise<State> {
  const state: State = { buckets: new Map(), versions: new Map() };
  for await (const entry of buckets.listOwnedBy("alice")) {
    const bucket = await buckets.get(entry);
    state.buckets.set(bucket.name, bucket);
    const { items } = await collectPages(bucket, {
      from: positionOfPrefix(""),
      prefix: "",
      delimiter: "",
      limit: 100,
      fetchPage: (page) =>
        bucket.index.listPage(indexClass.listWithExtras, { hasAllVersions: true, ...page }),
    });
    for (const { key, version, isCurrent } of items.filter(
      (item) => item.type !== "commonPrefix",
    )) {
      const { sequence, summary } = version;
      const { content } = (await objects.lookUp(bucket, key, { type: "sequence", sequence })) ?? {};
      const range = { offset: 0, length: summary.size };
      const read =
        content &&
        (await objects.read(REQUEST_IDS.ticket, async () => ({ bucket, range, ...content })));
      const text = read === undefined ? "" : Buffer.from(read.body as Uint8Array).toString();
      const path = `/${bucket.name}/${key}`;
      const pathWithId = `${path}?versionId=${formatVersionId(version)}`;
      state.versions.set(`${path}#${sequence}`, {
        ...version,
        bucket,
        key,
        path,
        pathWithId,
        isCurrent,
        text,
        metadata: content?.metadata,
      });
    }
  }
  return state;
}
