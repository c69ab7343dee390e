/** Runs every mutation as a command, and then sends the same input to its route (invariant A2). */
import { once } from "node:events";
import { readFileSync, writeFileSync } from "node:fs";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { beforeAll, expect, onTestFinished, test, vi } from "vitest";
import { resolveCluster } from "../../../cli/connect/coordinator.ts";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { runInProcess } from "../../cli/kelp-command.ts";
import { PUBLIC_KEYS } from "../../gateway/oidc/fake-issuer.ts";
import { useLocalCluster } from "../../harness/cluster/local-cluster.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { apiClient, createUser, keyPairOf, signingClient } from "../api/api-client.ts";
import { ALL_OPERATIONS } from "./all-operations.ts";

const cluster = useLocalCluster("--monitors", "1", "--osds", "1");
const directory = useTemporaryDirectory(beforeAll);
const SECRET = "do-not-log-this";

interface Options {
  /** Replaces the implementation in the CLI, where it needs more hosts or takes long. */
  readonly stub?: object;
  /** The status with which the API rejects the input, because of the cluster's state or the role. */
  readonly refusal?: number;
  /** Restores the state between the two runs. */
  readonly undo?: string;
  /** The input of an operation that has no command. */
  readonly input?: object;
}

const MEMBERS = { stub: { config: Buffer.from("version=1"), isChanged: true } };
const ENTER = "host maintenance enter HOST --force";

/** In order. The API gets "two" wherever the command has "one". `~` is a temporary directory. */
const CASES: Record<string, string | [command: string, options: Options]> = {
  "user.create": `user create one --secret-key ${SECRET}`,
  "user.update": "user set one --quota 0 --max-objects 5",
  "user.key.create": `user key create one --access-key one --secret-key ${SECRET}`,
  "user.bucket-key.put": "user key create root --bucket application",
  "remote.create": `remote create one S3_URL --access-key=peer --secret-key ${SECRET}`,
  "remote.update": `remote set one --secret-key ${SECRET} --allow one=a,group:b=b-* --bandwidth 1M`,
  "gateway.import": "bucket import one",
  "remote.remove": "remote rm one --yes",
  "user.sign-in-link": "dashboard --user one",
  "user.policy.set": "user policy one ~/policy",
  "user.policy.remove": "user policy one --off",
  "user.key.remove": "user key rm one one",
  "user.compromised-key.revoke": [
    "user key rm one one --compromised --yes",
    { undo: "user key create two --access-key two" },
  ],
  "oidc.put":
    "user oidc create one https://one.test --audience kelp --jwks-file ~/jwks --secret-file ~/secret",
  "oidc.bind": "user oidc bind one one app",
  "oidc.unbind": "user oidc bind one --off",
  "oidc.remove": "user oidc rm one --yes",
  "user.api-key.create": "user key create one --api",
  "user.api-key.remove": "user key rm bot-one bot-one-api",
  "user.provisioner.put": `user provisioner csi --access-key csi --secret-key ${"s".repeat(32)}`,
  "user.remove": "user rm one --yes",
  "bucket.change": ["", { input: { method: "PUT", bucket: "one" } }],
  "bucket.update": "bucket set two --versioning --quota 1G --cors * --tags a=b",
  "bucket.conversion.start": "bucket convert two --class STANDARD_IA --detach",
  "bucket.conversion.cancel": "bucket convert two --cancel",
  "bucket.replication.start": "bucket replicate two self/one-copy --prefix a/",
  "bucket.replication.verify": "bucket replicate two --verify",
  "bucket.replication.stop": "bucket replicate two --stop",
  "bucket.failover": "bucket failover one-copy",
  "bucket.failback": "bucket failback one-copy self/returned",
  "bucket.grant": "bucket grant two --group one --write --prefix a/",
  "bucket.revoke": "bucket revoke two --group one",
  "user.keyless.create": "apply -f ~/user.yaml",
  "user.declared-key.put": "apply -f ~/key.yaml",
  "owned-bucket.create": "apply -f ~/bucket.yaml",
  "owned-bucket.expiry.set": "apply -f ~/expiry.yaml --allow-less-protection",
  "locked-bucket.destroy": ["bucket destroy one --yes", { stub: { deleted: 0 } }],
  "account.key.create": ["", { input: { scope: { bucket: "one", access: "read" } } }],
  "account.key.remove": [
    "",
    { input: { accessKey: "own" }, undo: "user key create root --access-key own" },
  ],
  "endpoint.set": "endpoint set --name one.test --port 8443",
  "endpoint.remove": ["endpoint rm --yes", { undo: "endpoint set --name two.test" }],
  "kms.create": "gateway kms create one",
  "kms.rotate": "gateway kms rotate one",
  "kms.update": "gateway kms set one --disable",
  "webhook.put": `bucket webhook create one http://127.0.0.1:1/${SECRET} --allow * --token-file ~/secret`,
  "webhook.remove": [
    "bucket webhook rm one --yes",
    { undo: "bucket webhook create two http://127.0.0.1:1 --allow *" },
  ],
  "alert.create": `alert create one HOOK_URL/${SECRET}`,
  "alert.test": "alert test one",
  "alert.remove": "alert rm one",
  "gateway.gc": "gateway gc",
  "backup.enable": "backup enable vault/backups --every 12h --exclude one --no-lock",
  "backup.key.export": "backup key",
  "backup.key.check": ["backup key --check ~/secret", { stub: {} }],
  "backup.run": "backup run",
  "backup.disable": "backup disable",
  "backup.restore": "backup restore --state",
  "config.set": "config set controller.one balancer-interval 1h",
  "config.remove": "config rm controller.one balancer-interval",
  "map.change": "pool create one",
  "storage-class.set": "gateway class set COLD one",
  "storage-class.remove": "gateway class rm COLD",
  "health.mute": "health mute OSD_DOWN --for 1h --sticky",
  "health.unmute": "health unmute OSD_DOWN",
  "pg.command": "pg repair 1.0",
  "volume.create": "volume create one --size 1M --object-size 64K",
  "history.set": "volume set one --history 1d",
  "history.restore": "restore volume:two --at now",
  "history.restore.cancel": ["", { input: { id: "finished" }, refusal: 404 }],
  "history.purge": "history purge volume:one --yes",
  "volume.resize": "volume set one --size 2M",
  "volume.rate-limit": "volume set one --request-rate 100 --bandwidth 10M",
  "volume.snapshot.create": "volume snapshot one@a",
  "volume.clone": "volume clone one@a one-copy",
  "volume.ensure": ["", { input: { volume: "one-put", source: "one" } }],
  "volume.snapshot.ensure": ["", { input: { volume: "one", snapshot: "put" } }],
  "volume.flatten": "volume flatten one-copy",
  "volume.rollback": "volume rollback one@a --yes",
  "volume.remove": "volume rm one-copy --yes",
  "volume.grant": "volume grant one guest",
  "volume.initiator.grant": ["volume grant one iqn.2026-01.test:a", { refusal: 403 }],
  "volume.initiator.revoke": [
    "volume revoke one iqn.2026-01.test:a",
    { undo: "volume grant two iqn.2026-01.test:a" },
  ],
  "volume.import": "volume import ~/secret imported",
  "volume.import-diff": "volume import --diff ~/diff one",
  "volume.snapshot.remove": "volume rm one@a --yes",
  "fs.create": "fs create one --quota 0 --owner 1:2 --mode 755",
  "user.provisioner.assign": "user assign csi fs one",
  "fs.snapshot.create": "fs snapshot one@a",
  "fs.snapshot.remove": "fs rm one@a --yes",
  "fs.snapshot.clone": ["fs clone one@a one-copy", { stub: {}, refusal: 404 }],
  "fs.update": "fs set one --read-only",
  "fs.grant": ["", { input: { name: "one", host: "a", addresses: ["10.0.0.1"] } }],
  "fs.revoke": ["fs revoke one a", { stub: { hadGrant: true } }],
  "fs.client.evict": [
    "fs evict 0123456789abcdef --yes",
    { stub: { address: "::1", lockCount: 1 }, refusal: 404 },
  ],
  "data.loss.accept": "check --accept-loss --yes",
  "data.loss.refill": "check --refill --yes",
  "data.repair": "check --repair --yes",
  "fs.remove": "fs rm one --yes",
  "plan.apply": "plan --apply --layout replicas --yes",
  "plan.pause": ["plan --pause", { undo: "plan --apply --yes" }],
  "host.maintenance.enter": [ENTER, { refusal: 403 }],
  "host.maintenance.exit": ["host maintenance exit HOST", { undo: ENTER }],
  "osd.control": "osd start 0",
  "demo.run": ["", { input: { action: "stop-load" } }],
  "osd.add": ["disk add default", { stub: { text: "added" }, refusal: 409 }],
  "osd.replace": ["disk replace 0", { stub: { step: "done", text: "replaced" }, refusal: 409 }],
  "osd.remove": ["disk rm 0 --yes", { stub: { text: "removed" }, refusal: 409 }],
  "osd.drain": ["", { input: { osd: 0 }, refusal: 409 }],
  "host.drain": ["host drain HOST", { stub: { osds: [9] }, refusal: 409 }],
  "host.drain.cancel": ["host drain HOST --cancel", { undo: "osd out 0 --force" }],
  // This needs a joined host. See set-address.process.test.ts.
  "host.address.set": "",
  "host.move.confirm": ["host confirm-move --yes", { stub: { resumed: true } }],
  "host.set": ["host set HOST --nbd", { stub: { changes: ["started nbd"] } }],
  "host.remove": ["host rm HOST", { stub: { osds: [] } }],
  "cluster.restart": ["restart --rolling", { stub: { daemons: [] } }],
  "monitor.add": ["monitor add server.2=127.0.0.1:1:2;3", MEMBERS],
  "monitor.remove": ["monitor rm 2", MEMBERS],
  "token.create": ["host add --token-only", { stub: { id: "a", token: SECRET, roles: ["osd"] } }],
  "token.remove": [`host token rm ${SECRET}`, { stub: { id: "a" } }],
  "cluster-key.check": "auth check-key ~/saved",
  "disk.enable-encryption": ["disk enable-encryption ~/saved", { stub: {} }],
  // These have no command. See rgw-admin.process.test.ts.
  "rgw.user.create": "",
  "rgw.bucket.quota": "",
  "rgw.bucket.remove": "",
  // These need a cluster of their own. See cluster-key.process.test.ts.
  "cluster-key.rotate": "",
  "cluster-key.rekey-host": "",
  "credential.create": "auth create one --role admin --out ~/key",
  "credential.rotate": "auth rotate one --out ~/key",
  "credential.revoke": "auth revoke one",
  "credential.share": "auth get-or-create shared --role gateway --out ~/shared",
  "credential.issue-nbd": "nbd credential guest --out ~/guest",
};

const receiver = createServer((_, response) => response.end());
beforeAll(async () => {
  await once(receiver.listen(0, "127.0.0.1"), "listening");
  return () => void receiver.close();
});

let host = "";
let routes: { method: string; path: string; operation: string | undefined }[] = [];

async function kelp(command: string): Promise<string> {
  const { coordinator, keyFile } = resolveCluster({ dir: cluster.directory });
  const args = command.split(" ").map((word) =>
    word
      .replace("~", directory)
      .replace("HOOK_URL", `http://127.0.0.1:${(receiver.address() as AddressInfo).port}`)
      .replace("HOST", host)
      .replace("S3_URL", cluster.info.s3.endpoint),
  );
  const { out, ...rest } = await runInProcess([
    ...args,
    "--json",
    "--coordinator",
    coordinator,
    "--key-file",
    keyFile,
  ]);
  expect(rest.exitCode, rest.err).toBe(0);
  return out;
}

async function readLog(): Promise<{ number: number; text: string }[]> {
  return JSON.parse((await apiClient(cluster.info.dashboard, "root").get("/v1/log")).text);
}

/** Waits for a record after event `after` that contains `text` and names the author. */
async function expectRecord(after: number, text: string, author: string): Promise<void> {
  const find = async () =>
    (await readLog()).filter(
      (event) =>
        event.number > after && event.text.includes(text) && event.text.includes(`, by ${author}`),
    );
  await expect.poll(find).not.toEqual([]);
}

beforeAll(async () => {
  const policy = '{"Statement":{"Effect":"Allow","Action":"s3:*","Resource":"*"}}';
  for (const [name, text] of Object.entries({
    policy,
    jwks: PUBLIC_KEYS,
    secret: SECRET,
    saved: readFileSync(join(cluster.directory, "key"), "utf8"),
    diff: "rbd diff v1\ne",
    "user.yaml": "users: { app: {} }",
    "key.yaml": "users: { app: { keys: [{ accessKey: app, secretKey: { file: secret } }] } }",
    "bucket.yaml": "buckets: { declared: { owner: app } }",
    "expiry.yaml": "buckets: { declared: { owner: app, lifecycle: [{ days: 9 }] } }",
  }))
    writeFileSync(join(directory, name), text);
  await createUser(cluster, "root", "--admin");
  await kelp(`user create peer --access-key peer --secret-key ${SECRET}`);
  for (const name of ["bot-one", "bot-two"]) await createUser(cluster, name);
  const { endpoint, accessKey, secretKey } = cluster.info.s3;
  await kelp(`remote create self ${endpoint} --access-key=${accessKey} --secret-key=${secretKey}`);
  await kelp(`user create vault --access-key vault --secret-key ${SECRET}`);
  await kelp(`remote create vault ${endpoint} --access-key=vault --secret-key=${SECRET}`);
  host = JSON.parse(await kelp("host ls")).find(({ osds }: { osds: [] }) => osds.length > 0).name;
  const { text } = await apiClient(cluster.info.dashboard, "root").get("/v1/openapi.json");
  routes = Object.entries<object>(JSON.parse(text).paths).flatMap(([path, methods]) =>
    Object.entries(methods).map(([method, { "x-operation": operation }]) => ({
      method: method.toUpperCase(),
      path,
      operation,
    })),
  );
});

test("covers every mutation, and every route that changes the cluster", () => {
  const mutations = ALL_OPERATIONS.filter(({ audit }) => audit !== "read-only");
  // These only read, but are not declared read-only because they reveal user data.
  const readers = [
    "fs.file.browse",
    "fs.file.read",
    "history.browse",
    "history.timeline",
    "space.scan",
  ];
  expect([...Object.keys(CASES), ...readers].toSorted()).toEqual(
    mutations.map(({ name }) => name).toSorted(),
  );
  const others = routes.filter(({ method, operation }) => method !== "GET" && !operation);
  const harmless =
    /^\/v1\/(?:session|previews\/|s3\/presigned-urls|volumes\/\{volume\}\/resume|file-systems\/.*\/tickets$)/;
  expect(others.filter(({ path }) => !harmless.test(path))).toEqual([]);
});

test.each(Object.entries(CASES))(
  "%s is audited, and takes the same input from both callers",
  async (name, entry) => {
    const [command, options]: [string, Options] = typeof entry === "string" ? [entry, {}] : entry;
    const operation = assertDefined(
      ALL_OPERATIONS.find((each) => each.name === name),
      name,
    );
    const { audit } = operation;
    const run = vi.spyOn(operation, "run");
    onTestFinished(() => run.mockRestore());
    if (options.stub) run.mockResolvedValue(options.stub);
    // An OSD without data, for which the stubbed drain need not wait. New pools would count it.
    if (name === "host.drain") await kelp("osd mkfs --dir ~/osd --osd 9");
    if (name === "host.drain.cancel") await kelp("osd out 0 --force");
    const after = (await readLog()).at(-1)?.number ?? 0;
    let { input } = options;
    let record = "";
    if (command !== "") {
      await kelp(command);
      const [{ caller }, given] = assertDefined(run.mock.calls[0], `a call of ${name}`);
      if (typeof audit !== "string") record = `${audit(given, await run.mock.results[0]?.value)}`;
      await expectRecord(after, record, caller.author);
      input = given;
    }
    const route = routes.find((each) => each.operation === name);
    expect(route !== undefined).toBe(
      operation.allow.some((role) => role === "apiAdmin" || role === "apiProvisioner"),
    );
    if (route === undefined) return;
    if (options.undo) await kelp(options.undo);
    const rename = (text: string) => text.replaceAll(/\bone\b/g, "two");
    const fields = JSON.parse(rename(JSON.stringify(input)));
    const path = route.path.replaceAll(/\{(\w{1,20})\}/g, (_, field) => {
      const value = fields[field];
      delete fields[field];
      return value;
    });
    const client = apiClient(cluster.info.dashboard, "root");
    const { status, text } = await client.send(
      route.method,
      path,
      JSON.stringify(fields.command ?? fields),
    );
    expect(options.refusal ? [options.refusal] : [200, 201, 202, 204], text).toContain(status);
    if (!options.refusal) await expectRecord(after, rename(record), "root@127.0.0.1");
    if (name === "user.update") expect(JSON.parse(text).quota).toEqual({ objectsMax: 5 });
  },
);

test("no record contains a secret", async () => {
  const log = JSON.stringify(await readLog());
  expect(log).not.toContain(SECRET);
  // Generated secret keys, tokens and PEM lines are all longer than any name.
  expect(log).not.toMatch(/[\w+/]{32}/);
});

test("the security log has each change of a bucket by any route", async () => {
  await createUser(cluster, "ann");
  await kelp("volume create disk --size 1M");
  const { s3, swift, dashboard } = cluster.info;
  const ann = signingClient(s3.endpoint, "ann");
  await expect.poll(async () => (await ann.send("PUT", "/audited", "")).status).toBe(200);
  const { headers } = await fetch(swift.authUrl, {
    headers: { "x-auth-user": "ann", "x-auth-key": keyPairOf("ann").secretKey },
  });
  const versioning = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>";
  for (let round = 0; round < 2; round++) {
    await ann.send("PUT", "/audited?versioning", versioning);
    await fetch(`${headers.get("x-storage-url")}/audited`, {
      method: "POST",
      headers: { "x-auth-token": `${headers.get("x-auth-token")}`, "x-container-read": ".r:*" },
    });
  }
  await kelp("bucket grant audited --group staff --write");
  await kelp("volume grant disk iqn.2026-01.test:audited");
  await apiClient(dashboard, "ann").send("PATCH", "/v1/buckets/audited", '{"isVersioned":false}');
  await ann.send("DELETE", "/audited", "");
  const read = async (part: string) => {
    const events: { text: string }[] = JSON.parse(await kelp("log --security -n 1000"));
    return events.map(({ text }) => text).filter((text) => text.includes(part));
  };
  const expected = [
    ...["created", "enabled", "swift", "suspended", "isVersioned", "deleted"].map(
      (word) => `${word}.*, by user ann@`,
    ),
    ...["grants", "group staff", "volume disk"],
  ].map((pattern) => expect.stringMatching(pattern));
  await expect.poll(() => read("audited")).toEqual(expect.arrayContaining(expected));
  expect(await read("audited")).toHaveLength(expected.length);
  const { text } = await apiClient(dashboard, "root").get("/v1/log/security");
  expect(text).toMatch(/one-copy: role replica in term 0, by user /);
  expect(text).not.toContain(SECRET);
  expect(readFileSync(join(cluster.directory, "log/mon.1.log"), "utf8")).toContain("group staff");
});
