/** Fuzzes the admin API. Each session works on a user, a bucket and volumes of its own. */
import { RELAY_PATH } from "../../../admin/api/bucket-routes.ts";
import { forkPrng, randomChance, randomPick } from "../../../cluster/base/prng.ts";
import { basicHeader } from "../../admin/api/api-client.ts";
import { PUBLIC_KEYS } from "../../gateway/oidc/fake-issuer.ts";
import type { Credentials } from "../../gateway/s3/auth/signer.ts";
import { HttpConnection, type WireRequest } from "./http-connection.ts";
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
  query: Object.entries({ after: "1.6162", tenant: "acme", force: "true", to: "0", path: "/" }),
  headers: Object.entries({
    "content-type": "application/json",
    expect: "100-continue",
    origin: "http://localhost",
    cookie: "kelp=1; kelp=2",
    range: "bytes=5-1",
    "sec-fetch-site": "same-site",
  }),
};

function json(line: string, body: object): Draft {
  return createDraft(line, JSON.stringify(body), { "content-type": "application/json" });
}

/** Replaced after the mutation, so that no mutated URL makes the server contact another host. */
const REMOTE_URL = "REMOTE_URL";

function withRemoteUrl(draft: Draft, url: string): Draft {
  const text = draft.body.toString("latin1").replace(`"${REMOTE_URL}"`, `"${url}"`);
  return { ...draft, body: Buffer.from(text, "latin1") };
}

function adminRequests(name: string, { accessKey, secretKey }: Credentials): Record<string, Draft> {
  const user = `/v1/users/${name}`;
  const volume = `/v1/volumes/${name}`;
  const clone = `${volume}-clone`;
  const settings = {
    displayName: "Fuzz",
    email: `${name}@example.com`,
    groups: ["a", "b c"],
    rateLimit: { requestsPerSecond: 1_000 },
    bucketsMax: 5,
    quota: { bytesMax: 1_000, objectsMax: 10 },
  };
  const remote = {
    url: REMOTE_URL,
    region: "us-east-1",
    ca: "",
    accessKey,
    secretKey,
    grants: [{ type: "user", name: "default", buckets: `${name}-granted*` }],
    bytesPerSecond: 1 << 20,
  };
  const policy = '{"Statement":{"Effect":"Allow","Action":"s3:Get*","Resource":"*"}}';
  const presign = (method: string, query: object) =>
    json("POST /v1/s3/presigned-urls", { method, bucket: name, key: "a", query });
  return {
    AdminCreateUser: json("POST /v1/users", {
      name,
      id: name,
      tenant: "",
      reuseId: true,
      ...settings,
    }),
    AdminBind: json(`PUT ${user}/oidc`, { provider: "fuzz", subject: name }),
    AdminUnbind: createDraft(`DELETE ${user}/oidc`),
    AdminCreateApiKey: createDraft(`POST ${user}/api-keys`),
    AdminDiagnose: createDraft("GET /v1/diagnosis"),
    AdminListProviders: createDraft("GET /v1/oidc/providers"),
    AdminGetUser: createDraft(`GET ${user}`),
    AdminUpdateUser: json(`PATCH ${user}`, { isSuspended: true, ...settings }),
    AdminGetUsage: createDraft(`GET ${user}/usage`),
    AdminCreateKey: json(`POST ${user}/keys`, { accessKey: name, secretKey: "fuzz-secret" }),
    AdminSetKeyPolicy: json(`PUT ${user}/keys/${name}/policy`, { policy }),
    AdminRemoveKeyPolicy: createDraft(`DELETE ${user}/keys/${name}/policy`),
    AdminSetUserPolicy: json(`PUT ${user}/policy`, { policy }),
    AdminRemoveUserPolicy: createDraft(`DELETE ${user}/policy`),
    AdminDeleteKey: createDraft(`DELETE ${user}/keys/${name}`),
    AdminCreateStolenKey: json(`POST ${user}/keys`, { accessKey: name }),
    AdminRevokeStolenKey: json(`POST ${user}/compromised-keys`, { accessKey: name }),
    AdminDeleteUser: createDraft(`DELETE ${user}`),
    AdminListUsers: createDraft("GET /v1/users"),
    AdminCreateMasterKey: json("POST /v1/kms/keys", { name: `acme:${name}` }),
    AdminRotateMasterKey: createDraft(`POST /v1/kms/keys/acme:${name}/versions`),
    AdminDisableMasterKey: json(`PATCH /v1/kms/keys/acme:${name}`, { isEnabled: false }),
    AdminListMasterKeys: createDraft("GET /v1/kms/keys"),
    AdminListBuckets: createDraft("GET /v1/buckets?after=acme:a"),
    AdminListWebhooks: createDraft("GET /v1/webhooks"),
    AdminCreateRemote: json("POST /v1/remotes", { name, ...remote }),
    AdminUpdateRemote: json(`PATCH /v1/remotes/${name}`, remote),
    AdminListAlerts: createDraft("GET /v1/alerts"),
    AdminListRemotes: createDraft("GET /v1/remotes"),
    AdminRemoveRemote: createDraft(`DELETE /v1/remotes/${name}`),
    AdminCreateVolume: json("POST /v1/volumes", { name, size: 1 << 20, objectSize: 1 << 20 }),
    AdminResizeVolume: json(`PATCH ${volume}`, { size: 4_096, allowShrink: true }),
    AdminLimitVolume: json(`PATCH ${volume}/rate-limit`, {
      requestsPerSecond: 100,
      bytesPerSecond: 0,
    }),
    AdminCreateSnapshot: json(`POST ${volume}/snapshots`, { name: "a" }),
    AdminRollBack: createDraft(`POST ${volume}/snapshots/a/rollback`),
    AdminRemoveSnapshot: createDraft(`DELETE ${volume}/snapshots/a`),
    AdminCreateTemplate: json(`POST ${volume}/snapshots`, { name: "b" }),
    AdminClone: json(`POST ${volume}/snapshots/b/clones`, { name: `${name}-clone` }),
    AdminFlatten: createDraft(`POST ${clone}/flatten`),
    AdminResumeWork: createDraft(`POST ${clone}/resume`),
    AdminCloneVolume: json(`POST ${clone}/clones`, { name: `${name}-live`, size: 1 << 20 }),
    AdminEnsureVolume: json(`PUT ${volume}-put`, { source: `${name}@b`, size: 1 << 20 }),
    AdminEnsureSnapshot: json(`PUT ${volume}/snapshots/c`, {}),
    AdminRemoveVolume: createDraft(`DELETE ${clone}`),
    AdminListVolumes: createDraft("GET /v1/volumes?prefix=fuzz&after=fuzz1"),
    AdminGetVolume: createDraft(`GET ${volume}`),
    AdminMeasureVolume: createDraft(`GET ${volume}/usage`),
    ProvisionerEnsureVolume: json(`PUT ${volume}-own`, { size: 1 << 20, pool: "volumes" }),
    ProvisionerRevoke: createDraft(`DELETE ${volume}-own/initiators/iqn.2000-01.test:a`),
    ProvisionerListVolumes: createDraft("GET /v1/volumes?prefix=fuzz"),
    AdminListFileSystems: createDraft("GET /v1/file-systems?prefix=fuzz&after=fuzz1"),
    AdminCreateFileSystem: json("POST /v1/file-systems", {
      name,
      maxBytes: 1 << 20,
      pool: "filesystems",
    }),
    AdminConvertFileSystem: json(`PATCH /v1/file-systems/${name}`, { pool: "filesystems" }),
    AdminGrantFileSystem: json(`PUT /v1/file-systems/${name}/grants/a`, {
      addresses: ["10.0.0.1"],
    }),
    AdminRevokeFileSystem: createDraft(`DELETE /v1/file-systems/${name}/grants/a`),
    AdminListFsSnapshots: createDraft(`GET /v1/file-systems/${name}/snapshots`),
    AdminGetTicket: json(`POST /v1/file-systems/${name}/snapshots/a/tickets`, { path: "/a" }),
    AdminListNfsClients: createDraft("GET /v1/nfs-clients"),
    AdminGetHealth: createDraft("GET /v1/health"),
    AdminGetMetrics: createDraft("GET /v1/metrics"),
    AdminGetOpenApi: createDraft("GET /v1/openapi.json"),
    AdminGetSession: createDraft("GET /v1/session"),
    AdminSignOut: createDraft("DELETE /v1/session"),
    AdminPresign: json("POST /v1/s3/presigned-urls", {
      method: "PUT",
      bucket: name,
      key: "a/b c",
      query: { partNumber: "1" },
    }),
    AdminChangeBucket: json("POST /v1/s3/bucket-changes", {
      method: "PUT",
      bucket: name,
      bucketId: "a.b",
    }),
    AdminGetBucket: createDraft(`GET /v1/buckets/${name}`),
    AdminUpdateBucket: json(`PATCH /v1/buckets/${name}`, {
      isVersioned: true,
      quota: { bytesMax: 1 << 20 },
      cors: [{ origins: ["*"], methods: ["GET"], headers: [], exposedHeaders: ["ETag"] }],
      tags: [{ key: "a", value: "b" }],
    }),
    AdminConvert: json(`POST /v1/buckets/${name}/conversion`, { storageClass: "STANDARD_IA" }),
    AdminReplicate: json(`PUT /v1/buckets/${name}/replication`, {
      target: `self/${name}-copy`,
      prefix: "a",
    }),
    AdminGetReplication: createDraft(`GET /v1/buckets/${name}/replication`),
    AdminStopReplication: createDraft(`DELETE /v1/buckets/${name}/replication`),
    AdminFailOver: json(`POST /v1/buckets/${name}-copy/failover`, {}),
    AdminCancelConversion: createDraft(`DELETE /v1/buckets/${name}/conversion`),
    AdminGrant: json(`POST /v1/buckets/${name}/grants`, {
      type: "group",
      name,
      access: "write",
      prefix: "a*/",
    }),
    AdminRevoke: json(`POST /v1/buckets/${name}/revocations`, { type: "group", name }),
    AdminSetHistory: json("PUT /v1/history", { target: `s3://${name}`, periodMs: 60_000 }),
    AdminSumHistory: createDraft("GET /v1/history/usage"),
    AdminListHistory: createDraft(`GET /v1/history?kind=bucket&name=${name}`),
    AdminGetSpace: createDraft("GET /v1/space"),
    AdminGetSurvey: createDraft("GET /v1/space/survey"),
    AdminGetPlan: createDraft("GET /v1/plan"),
    AdminScanSpace: createDraft(`GET /v1/space/scan?target=s3://${name}/a`),
    AdminSumUsage: createDraft("GET /v1/s3/usage"),
    AdminListGateways: createDraft("GET /v1/s3/gateways"),
    AdminGetAccount: createDraft("GET /v1/account"),
    AdminGetBucketOptions: createDraft(`GET /v1/buckets/${name}/options`),
    // Each relayed request uses the ticket from the response before it.
    AdminRelayUploadTicket: presign("PUT", { "x-amz-meta-a": "b" }),
    AdminRelayUpload: createDraft(`PUT ${RELAY_PATH}`, "hello", { "content-type": "image/png" }),
    AdminRelayTicket: presign("GET", { "response-content-disposition": "attachment; filename=a" }),
    AdminRelay: createDraft(`GET ${RELAY_PATH}`, "", { range: "bytes=1-3", "if-none-match": "a" }),
    AdminGetStatus: createDraft("GET /v1/status"),
    AdminListOsds: createDraft("GET /v1/osds"),
    AdminListDisks: createDraft("GET /v1/disks"),
    AdminListHosts: createDraft("GET /v1/hosts"),
    AdminListPools: createDraft("GET /v1/pools"),
    AdminGetPlacement: createDraft("GET /v1/placement"),
    AdminGetPg: createDraft("GET /v1/pools/1/pgs/1"),
    AdminMute: json("PUT /v1/health/mutes/OSD_DOWN", { durationMs: 1_000 }),
    AdminUnmute: createDraft("DELETE /v1/health/mutes/OSD_DOWN"),
    // Mutations of these commands cannot make the cluster unavailable.
    AdminCommand: json("POST /v1/commands", { type: "flagUnset", flags: ["noout"] }),
    AdminRebuild: json("POST /v1/commands", { type: "osdRebuild" }),
    AdminPreviewPool: json("POST /v1/previews/command", {
      type: "poolCreate",
      name,
      pgNum: 8,
      application: "",
      confirm: true,
    }),
    AdminPreviewWeight: json("POST /v1/previews/command", {
      type: "osdReweight",
      osd: 0,
      weight: 1,
    }),
    AdminPreviewNewOsd: json("POST /v1/previews/new-osd", { host: "h9" }),
    AdminPreviewFailure: createDraft("POST /v1/previews/failed-osd/0"),
    AdminGetConfig: createDraft("GET /v1/config"),
    AdminSetConfig: json("PUT /v1/config/controller.none/balancer-interval", { text: "10m" }),
    AdminRemoveConfig: createDraft("DELETE /v1/config/controller.none/balancer-interval"),
    AdminListEpochs: createDraft("GET /v1/epochs?to=20"),
    AdminGetEpoch: createDraft("GET /v1/epochs/2"),
    AdminGetLog: createDraft("GET /v1/log"),
    AdminGetSecurityLog: createDraft("GET /v1/log/security"),
    AdminGetZnode: createDraft("GET /v1/znodes?path=%2Fkelp"),
    DashboardPage: createDraft("GET /index.html", "", { host: "localhost" }),
  };
}

/** These are rebuilt before each use, so that their time is within the history. */
function restoreRequests(name: string, atMs = Date.now()): Record<string, Draft> {
  return {
    AdminBrowseHistory: createDraft(
      `GET /v1/history/entries?target=s3://${name}/&atMs=${atMs}&after=a/`,
    ),
    AdminGetTimeline: createDraft(`GET /v1/history/timeline?target=s3://${name}/`),
    AdminRestore: json("POST /v1/restores", {
      target: `s3://${name}/a`,
      atMs,
      to: `s3://${name}/old/`,
      deletesNewer: true,
      confirm: true,
      shownWarnings: "none",
    }),
    AdminRestoreVersion: json("POST /v1/restores", { target: `s3://${name}/a`, versionId: "null" }),
    AdminRestoreVolume: json("POST /v1/restores", {
      target: `volume:${name}`,
      atMs,
      isDryRun: true,
    }),
    AdminListRestores: createDraft("GET /v1/restores"),
    AdminGetRestore: createDraft("GET /v1/restores/none"),
    AdminCancelRestore: createDraft("DELETE /v1/restores/none"),
  };
}

/** These can fail even when intact: they are rate-limited, or need an agent, an object or a token. */
function optionalRequests(name: string): Record<string, Draft> {
  return {
    AdminSignIn: json("POST /v1/session", { token: "none", accessKey: "a", secretKey: "b" }),
    AdminStartOidc: createDraft("POST /v1/session/oidc/fuzz"),
    // Answers with a redirect, which does not count as a success.
    OidcCallback: createDraft("GET /oidc/fuzz?code=a&state=b", "", { host: "localhost" }),
    AdminFinishOidc: json("POST /v1/session", {
      oidc: { provider: "fuzz", seed: "a".repeat(32), query: "code=a&state=b" },
    }),
    AdminPutProvider: json(`PUT /v1/oidc/providers/p-${name}`, {
      issuer: `urn:${name}`,
      audiences: ["a"],
      jwks: PUBLIC_KEYS,
      replace: true,
    }),
    AdminGetEndpoint: createDraft("GET /v1/endpoint"),
    AdminSetEndpoint: json("PATCH /v1/endpoint", {
      name: "s3.fuzz.test",
      address: "",
      proxies: [],
      dashboardUrl: "https://fuzz.test",
      cert: "",
      key: "",
    }),
    AdminSetAddresses: json("PATCH /v1/endpoint", {
      name: "s3.fuzz.test",
      addresses: ["192.0.2.100/24", "192.0.2.101/24"],
    }),
    AdminRemoveEndpoint: createDraft("DELETE /v1/endpoint"),
    ProvisionerGrant: json(`PUT /v1/volumes/${name}-own/initiators/iqn.2000-01.test:a`, {
      access: "read",
      isExclusive: true,
    }),
    AdminGetCapacity: createDraft("GET /v1/capacity?pool=volumes"),
    AdminForgeTicket: createDraft(`GET ${RELAY_PATH}?ticket=${"A".repeat(64)}`),
    AdminListReminders: createDraft("GET /v1/reminders"),
    AdminGetProtection: createDraft("GET /v1/protection"),
    // Refused until a controller has computed the current budget.
    AdminSetHistoryBudget: json("PUT /v1/history", {
      target: `volume:${name}`,
      budgetBytes: 2 ** 40,
    }),
    AdminGetBackups: createDraft("GET /v1/backups"),
    AdminListKeptBackups: createDraft(`GET /v1/backups/kept?target=volume:${name}`),
    AdminEnableBackups: json("PUT /v1/backups", {
      target: "none/a/b",
      intervalMs: 60_000,
      keepMs: 600_000,
      excluded: [name],
    }),
    AdminDisableBackups: createDraft("DELETE /v1/backups"),
    AdminRemoveProvider: createDraft(`DELETE /v1/oidc/providers/p-${name}`),
    AdminRemoveApiKey: createDraft(`DELETE /v1/users/${name}/api-keys/none`),
    AdminListTargets: createDraft("GET /v1/prometheus/targets", "", { authorization: "Bearer a" }),
    AdminCreateOwnKey: json("POST /v1/account/keys", {
      scope: { bucket: name, access: "read", prefix: "a/" },
    }),
    AdminRemoveOwnKey: createDraft(`DELETE /v1/account/keys/missing-${name}`),
    AdminAddOsd: json("POST /v1/osds", { host: "h9" }),
    AdminAddDisk: json("POST /v1/osds", { host: "h9", disk: "/disk", metadataDisk: "/ssd" }),
    AdminRemoveWebhook: createDraft(`DELETE /v1/webhooks/missing-${name}`),
    AdminCreateAlert: json("POST /v1/alerts", {
      name,
      url: REMOTE_URL,
      password: "",
      replace: true,
    }),
    AdminTestAlert: createDraft(`POST /v1/alerts/${name}/test`),
    AdminCreateFsSnapshot: json(`POST /v1/file-systems/${name}/snapshots`, { snapshot: "a" }),
    AdminBrowse: createDraft(`GET /v1/file-systems/${name}/snapshots/a/files?path=/%5Cx2e&after=3`),
    AdminDownload: createDraft(`GET /v1/file-systems/${name}/snapshots/a/content?path=/a&ticket=A`),
    AdminCloneFileSystem: json(`POST /v1/file-systems/${name}/snapshots/a/clones`, {
      clone: `${name}-clone`,
    }),
    AdminRemoveFsSnapshot: createDraft(`DELETE /v1/file-systems/${name}/snapshots/a`),
    ...restoreRequests(name),
    AdminEvictNfsClient: createDraft("DELETE /v1/nfs-clients/0123456789abcdef"),
    AdminDrainHost: createDraft(`PUT /v1/hosts/${name}/drain`),
    AdminCancelDrain: createDraft(`DELETE /v1/hosts/${name}/drain`),
    AdminEnterMaintenance: json(`PUT /v1/hosts/${name}/maintenance`, {
      force: false,
      confirm: false,
    }),
    AdminExitMaintenance: createDraft(`DELETE /v1/hosts/${name}/maintenance`),
    AdminReplaceOsd: json("POST /v1/osds/0/replace", { disk: "/disk", force: true }),
    AdminDemo: json("POST /v1/demo", { action: "start", osd: 0 }),
    AdminApplyPlan: json("POST /v1/plan", { layout: "replicas", remove: [] }),
    AdminPausePlan: json("POST /v1/plan/pause", {}),
    AdminRemoveOsd: createDraft("DELETE /v1/osds/9"),
    AdminDrainOsd: createDraft("PUT /v1/osds/9/drain"),
    AdminPreviewRemoval: createDraft("POST /v1/previews/removed-osd/0"),
    AdminStartOsd: createDraft("POST /v1/osds/0/start"),
    AdminLocate: createDraft(`GET /v1/buckets/${name}/location?key=a&versionId=null`),
  };
}

/** Returns the headers that the dashboard sends after it has signed in. */
async function signIn(address: string, { accessKey, secretKey }: Credentials) {
  const origin = `http://${address}`;
  const body = JSON.stringify({ accessKey, secretKey });
  const response = await fetch(`${origin}/v1/session`, {
    method: "POST",
    headers: { origin },
    body,
  });
  if (!response.ok) throw new Error(`cannot sign in: ${await response.text()}`);
  const { secret } = (await response.json()) as { secret: string };
  const cookies = response.headers.getSetCookie().map((each) => each.split(";")[0]);
  return { host: address, origin, cookie: cookies.join("; "), "x-session-secret": secret };
}

export async function adminTarget(
  address: string,
  credentials: Credentials,
  apiKeys: Readonly<Record<"admin" | "provisioner", Credentials>>,
  remoteUrl: string,
): Promise<Target> {
  const browserHeaders = Object.entries(await signIn(address, apiKeys.admin));
  const fromBrowser = (draft: Draft): Draft => ({
    ...draft,
    headers: [...draft.headers.filter(([name]) => name !== "host"), ...browserHeaders],
  });
  const fromScript = (draft: Draft, apiKey: Credentials): Draft => ({
    ...draft,
    headers: [...draft.headers, ...Object.entries(basicHeader(apiKey))],
  });
  return {
    weight: 4,
    requiredOperations: Object.keys(adminRequests("", credentials)),
    *session(sessionPrng, number) {
      const connection = new HttpConnection(address);
      const name = `fuzz${number}`;
      const requests = { ...adminRequests(name, credentials), ...optionalRequests(name) };
      let ticket = "";
      const send = async (wire: WireRequest) => {
        const outcome = await connection.send(wire);
        ticket = /\?ticket=([\w-]+)/.exec(outcome.text)?.[1] ?? ticket;
        return outcome;
      };
      try {
        for (let round = 0; ; round++) {
          for (const [operation, request] of Object.entries(requests)) {
            const prng = forkPrng(sessionPrng);
            const chance = (probability: number) => round > 0 && randomChance(prng, probability);
            const needsTicket = request.path === RELAY_PATH && request.query.length === 0;
            const valid: Draft = needsTicket
              ? { ...request, query: [["ticket", ticket]] }
              : (restoreRequests(name)[operation] ?? request);
            const needsCookie = operation.startsWith("AdminRelay");
            // All fuzz sessions share one sign-in, so they must not sign out with its cookie.
            const hasCookie = needsCookie || (operation !== "AdminSignOut" && chance(0.3));
            const apiKey = apiKeys[operation.startsWith("Provisioner") ? "provisioner" : "admin"];
            const intact = hasCookie ? fromBrowser(valid) : fromScript(valid, apiKey);
            const mutated = chance(0.6) ? mutateDraft(prng, intact, DICTIONARY) : intact;
            const draft = withRemoteUrl(mutated, remoteUrl);
            const scheme = chance(0.1) ? randomPick(prng, ["v4", "v2"] as const) : "anonymous";
            const signed = sign(prng, draft, scheme, { ...credentials, nowMs: Date.now() });
            const wire = chance(0.1) ? frameMalformed(prng, signed) : frame(prng, signed);
            yield { operation, bytes: wire.bytes, send: () => send(wire) };
          }
        }
      } finally {
        connection.close();
      }
    },
  };
}
