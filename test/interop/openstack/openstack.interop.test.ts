/**
 * Runs Tempest, Swift clients and OpenStack's storage drivers against one cluster and a real Keystone.
 * Their settings come from docs/how-to/clouds.md, and Tempest's expected results from
 * docs/reference/support.md.
 */
import { readFileSync } from "node:fs";
import { writeFile } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { afterAll, beforeAll, describe, expect, test, vi } from "vitest";
import { waitFor } from "../../harness/cluster/wait.ts";
import { formatIni, type Ini } from "../../harness/ini.ts";
import { interopTool } from "../../harness/interop.ts";
import { useTemporaryDirectory } from "../../harness/temporary-directory.ts";
import { S3Cluster } from "../s3/s3-cluster.ts";
import { replayS3Requests, replaySwiftRequests } from "./cloudstack.ts";
import { readGuideFiles } from "./guide.ts";
import { Keystone, type KeystoneUser, PASSWORD, PYTHON, pythonPackage } from "./keystone.ts";
import { runTempest, TEMPEST_TEST_COUNT, TEMPEST_TIMEOUT_MS } from "./tempest.ts";

/** Generous, because it only delays a failure on a busy machine. */
const TIMEOUT_MS = 180_000;
vi.setConfig({ testTimeout: TIMEOUT_MS, hookTimeout: TIMEOUT_MS });

let cluster: S3Cluster;
let keystone: Keystone;
let directory: string;
let serviceUser: KeystoneUser;
let member: KeystoneUser;

interopTool(pythonPackage("keystone"))("OpenStack", () => {
  directory = useTemporaryDirectory(beforeAll);
  beforeAll(async () => {
    keystone = await Keystone.start(directory);
    serviceUser = await keystone.createUser("kelp", "service", "service");
    member = await keystone.createUser("demo", "member");
    const config = { url: keystone.url, user: "kelp", passwordFile: "password", cacheSeconds: 3 };
    await writeFile(join(directory, "keystone.json"), JSON.stringify(config));
    await writeFile(join(directory, config.passwordFile), `${PASSWORD}\n`);
    cluster = await S3Cluster.start("--keystone-config", join(directory, "keystone.json"));
    await keystone.addObjectStore(cluster.endpoint);
  });
  afterAll(() => Promise.all([cluster?.close(), keystone?.daemon.kill()]));

  interopTool(pythonPackage("tempest"))("Tempest", tempest);
  describe.concurrent("clients", () => {
    interopTool({ command: "swift", debianPackage: "python3-swiftclient" })("swift", swift);
    interopTool(pythonPackage("openstackclient"))("openstack", openstack);
    interopTool({ command: "rclone", debianPackage: "rclone" })("rclone", rclone);
    interopTool({ command: "restic", debianPackage: "restic" })("restic", restic);
    interopTool(pythonPackage("glance_store"))("Glance", glance);
    interopTool(pythonPackage("cinder"))("Cinder", cinder);
    test("CloudStack's Swift requests", () => replaySwiftRequests(cluster, "alice"));
    test("CloudStack's S3 requests", () => replayS3Requests(cluster));
  });
  describe("Keystone tokens", tokens);
});

function tempest(): void {
  test("skips the documented tests and passes the rest", {
    timeout: TEMPEST_TIMEOUT_MS,
  }, async () => {
    const { passed, failed, skipped } = await runTempest(keystone, cluster.endpoint, directory);
    expect(failed).toEqual({});
    const page = readFileSync("docs/reference/support.md", "utf8");
    const documented = [...page.matchAll(/^\| `(\w+\.test_\w+)` \| \S/gm)].map(([, name]) => name);
    expect(Object.keys(skipped).toSorted()).toEqual(documented);
    expect(passed).toHaveLength(TEMPEST_TEST_COUNT - documented.length);
    expect(page).toContain(`${TEMPEST_TEST_COUNT} object storage tests, ${passed.length} pass`);
  });
}

function swift(): void {
  test("uploads and downloads a directory, and sets metadata", async () => {
    const out = await shell(
      `swift upload --quiet swift-tree tree
      swift download --quiet --output-dir back swift-tree
      diff -r tree back/tree
      swift post --meta Color:blue swift-tree tree/greeting.txt
      swift stat swift-tree tree/greeting.txt
      swift list --prefix tree/with swift-tree
      swift delete --quiet swift-tree
      test -z "$(swift list --prefix swift-tree)"`,
    );
    expect(out).toContain("Meta Color: blue\n");
    expect(out).toContain("tree/with space/naïve + 100%.txt\n");
  });

  test.each([
    ["static", "--use-slo", "X-Static-Large-Object: True"],
    ["dynamic", "", "Manifest: swift-dynamic_segments/big/"],
  ])("uploads and deletes a %s large object", async (kind, flag, line) => {
    const out = await shell(
      `swift upload --quiet ${flag} --segment-size 8M swift-${kind} big
      swift download --quiet --output back swift-${kind} big
      cmp big back
      swift stat swift-${kind} big
      swift delete --quiet swift-${kind} big
      test -z "$(swift list swift-${kind}_segments)"`,
    );
    expect(out).toContain(line);
  });

  test("creates a temporary URL", async () => {
    const out = await shell(
      `swift upload --quiet swift-link big
      swift post --meta Temp-URL-Key:secret swift-link
      swift tempurl GET 600 ${cluster.endpoint}/v1/AUTH_alice/swift-link/big secret`,
    );
    await cluster.expectBig(await (await fetch(out.trimEnd())).arrayBuffer());
    expect((await fetch(out.trimEnd(), { method: "DELETE" })).status).toBe(401);
  });
}

function openstack(): void {
  test("finds the gateway in the catalog, and stores and deletes an object", async () => {
    const out = await shell(
      `export OS_AUTH_URL=${keystone.url} OS_USERNAME=${member.name} OS_PASSWORD=${PASSWORD}
      export OS_PROJECT_ID=${member.projectId} OS_USER_DOMAIN_ID=default
      openstack container create photos
      openstack object create photos big
      openstack object list --long --format csv photos
      openstack object save --file back photos big
      cmp big back
      openstack container delete --recursive photos`,
    );
    expect(out).toContain('"big",20000000,');
  });
}

function rclone(): void {
  test("syncs both ways, uploads in segments, copies and deletes", async () => {
    const out = await shell(
      `export RCLONE_CONFIG_KELP_TYPE=swift RCLONE_CONFIG_KELP_ENV_AUTH=true
      rclone sync tree kelp:rclone/tree
      rclone check tree kelp:rclone/tree
      rclone sync kelp:rclone/tree back
      diff -r tree back
      rclone copyto --swift-chunk-size 8M big kelp:rclone/big
      rclone cat kelp:rclone/big | cmp - big
      rclone moveto kelp:rclone/tree/greeting.txt kelp:rclone/moved
      rclone lsf kelp:rclone
      rclone purge kelp:rclone
      ! rclone --retries 1 lsf kelp:rclone`,
    );
    expect(out).toBe("big\nmoved\ntree/\n");
  });
}

function restic(): void {
  test("backs up, restores, prunes and checks", async () => {
    await shell(
      `export RESTIC_REPOSITORY=swift:restic:/ RESTIC_PASSWORD=secret
      restic init
      restic backup tree big
      restic restore latest --target back
      diff -r tree back/tree
      cmp big back/big
      restic backup tree
      restic forget --keep-last 1 --group-by host --prune
      restic check --read-data`,
    );
  });
}

function glance(): void {
  test.each(["Swift", "S3"])("stores, reads and deletes images over %s", async (protocol) => {
    const [config = "", references = ""] = readSettings(`Store Glance images over ${protocol}`);
    // The sizes are in MiB. They make the sample image a large one.
    const kelp = {
      swift_store_config_file: "glance-swift.conf",
      swift_store_large_object_size: 10,
      swift_store_large_object_chunk_size: 8,
      s3_store_large_object_size: 10,
    };
    const setUp = writeFileCommand("glance-swift.conf", references);
    const out = await runDriver("glance-round-trip.py", config, { kelp }, setUp);
    expect(out.match(/\d+$/gm)).toEqual(["1000", "20000000", "20000000"]);
  });
}

function cinder(): void {
  test.each(["Swift", "S3"])("takes and restores backups over %s", async (protocol) => {
    const [config = ""] = readSettings(`Store Cinder backups over ${protocol}`);
    const size = 8 << 20;
    const overrides = {
      DEFAULT: {
        transport_url: "fake://",
        backup_swift_object_size: size,
        backup_s3_object_size: size,
      },
      database: { connection: "sqlite:///cinder.db", sqlite_synchronous: false },
    };
    const token = await keystone.issueToken(member);
    const setUp = `export OS_TOKEN=${token} OS_PROJECT_ID=${member.projectId}`;
    const out = await runDriver("cinder-round-trip.py", config, overrides, setUp);
    // The incremental backup has one object, and the full one has three.
    expect(out.match(/\d+$/gm)).toEqual(["1", "3"]);
  });
}

function tokens(): void {
  /** Returns the status of a request to the account of `member`. */
  async function send(token: string, method = "HEAD", path = "", headers = {}): Promise<number> {
    const url = `${cluster.endpoint}/v1/AUTH_${member.projectId}${path}`;
    return (await fetch(url, { method, headers: { "x-auth-token": token, ...headers } })).status;
  }
  const waitForStatus = (token: string, status: number) =>
    waitFor(`the status is ${status}`, async () => (await send(token)) === status, {
      intervalMs: 250,
    });

  test("rejects a forged and an unscoped token", async () => {
    const token = await keystone.issueToken(member);
    expect(await send(token)).toBe(204);
    expect(await send(`${token.slice(0, 40)}${token.slice(41)}A`)).toBe(401);
    expect(await send(await keystone.issueToken({ name: member.name }))).toBe(401);
  });

  test("rejects a revoked token once it has left the cache", async () => {
    const token = await keystone.issueToken(member);
    expect(await send(token)).toBe(204);
    await keystone.revokeToken(token);
    await waitForStatus(token, 401);
  });

  test.each([
    ["without an operator role", "guest", "reader", "demo"],
    ["of another project", "stranger", "admin", "other"],
  ])("gives a user %s only what an ACL grants", async (_, name, role, project) => {
    const user = await keystone.createUser(name, role, project);
    const [token, owner] = [await keystone.issueToken(user), await keystone.issueToken(member)];
    expect(await send(owner, "PUT", `/${name}`)).toBe(201);
    expect(await send(token)).toBe(403);
    expect(await send(token, "PUT", "/new")).toBe(403);
    expect(await send(token, "GET", `/${name}`)).toBe(403);
    const acl = { "x-container-read": `${user.projectId}:${user.userId}` };
    expect(await send(owner, "POST", `/${name}`, acl)).toBe(204);
    expect(await send(token, "GET", `/${name}`)).toBe(204);
    expect(await send(token, "PUT", `/${name}/object`)).toBe(403);
    const byName = { "x-container-write": `${project}:${name}` };
    expect(await send(owner, "POST", `/${name}`, byName)).toBe(204);
    expect(await send(token, "PUT", `/${name}/object`)).toBe(201);
  });

  test("logs in again when the gateway's own token is revoked", async () => {
    await keystone.revokeAllTokens(serviceUser);
    await waitForStatus(await keystone.issueToken(member), 204);
  });

  test("responds with 503 while Keystone is unavailable, and recovers", async () => {
    const [first, second] = [await keystone.issueToken(member), await keystone.issueToken(member)];
    process.kill(keystone.daemon.pid, "SIGSTOP");
    expect(await send(first)).toBe(503);
    process.kill(keystone.daemon.pid, "SIGCONT");
    await waitForStatus(first, 204);
    await keystone.daemon.kill();
    expect(await send(second)).toBe(503);
    const { accessKey, secretKey } = cluster.access;
    const headers = { "x-auth-user": accessKey, "x-auth-key": secretKey };
    expect((await fetch(`${cluster.endpoint}/auth/v1.0`, { headers })).status).toBe(200);
  });
}

/** Runs a script with alice's TempAuth credentials in the variables that Swift clients read. */
function shell(script: string): Promise<string> {
  const { accessKey, secretKey } = cluster.access;
  const auth = `ST_AUTH=${cluster.endpoint}/auth/v1.0 ST_USER=${accessKey} ST_KEY=${secretKey}`;
  return cluster.run("sh", ["-eux", "-c", `export ${auth}\n${script}`]);
}

/** Runs a script in this folder with the sample file, the guide's settings and the overrides. */
function runDriver(script: string, config: string, overrides: Ini, setUp: string): Promise<string> {
  const path = fileURLToPath(new URL(script, import.meta.url));
  return shell(
    `${setUp}
    ${writeFileCommand("guide.conf", config)}
    ${writeFileCommand("test.conf", formatIni(overrides))}
    ${PYTHON} -B ${path} big --config-file guide.conf --config-file test.conf`,
  );
}

function writeFileCommand(name: string, text: string): string {
  return `printf %s '${text}' > ${name}`;
}

/** Returns the configuration files in a section of the guide, with real addresses and credentials. */
function readSettings(heading: string): string[] {
  const { endpoint, access } = cluster;
  return readGuideFiles(heading, { endpoint, keys: access, keystone, user: member });
}
