/**
 * Faults on one of three monitors while the others keep serving: corruption, a full disk, a wrong
 * directory or key.
 */

import { randomBytes } from "node:crypto";
import { cp, rename, rm, writeFile } from "node:fs/promises";
import { connect } from "node:net";
import { join } from "node:path";
import {
  afterAll,
  afterEach,
  beforeAll,
  beforeEach,
  describe,
  expect,
  onTestFinished,
  test,
} from "vitest";
import { assertDefined } from "../../../cluster/base/assert.ts";
import { utf8 } from "../../../cluster/base/bytes.ts";
import type { ZooKeeperClient } from "../../../cluster/zookeeper/client/client.ts";
import { withRetries } from "../../../cluster/zookeeper/recipe/retry.ts";
import { Ensemble, type Member } from "../../harness/cluster/ensemble.ts";
import { flipBit, largestFile } from "../../harness/corrupt-file.ts";
import { canMountTmpfs, SmallDisk } from "./small-disk.ts";
import { expectStartFailure } from "./start-failure.ts";

const START_TIMEOUT_MS = 60_000;
const MEGABYTE = 1 << 20;

let ensemble: Ensemble;
beforeAll(async () => {
  ensemble = await Ensemble.start({ size: 3 });
}, START_TIMEOUT_MS);
afterAll(() => ensemble.close());

/** Each test starts with three serving members and closes its sessions. */
beforeEach(() => ensemble.start(), START_TIMEOUT_MS);
afterEach(() => ensemble.closeClients());

let pathCount = 0;
/** A path unique to this test. */
function freshPath(): string {
  pathCount += 1;
  return `/fault-${pathCount}`;
}

/** Creates `count` znodes sequentially and returns the last path. */
async function write(client: ZooKeeperClient, count: number): Promise<string> {
  let path = "";
  for (let index = 0; index < count; index++) {
    path = freshPath();
    await client.create(path, utf8("data".padEnd(200, ".")));
  }
  return path;
}

async function writeMegabytes(client: ZooKeeperClient, count: number): Promise<string> {
  const path = await write(client, 1);
  for (let index = 0; index < count; index++) {
    // If this write stops the leader, a slow election closes the connection.
    await withRetries(client, () => client.setData(path, randomBytes(MEGABYTE - 1_000)));
  }
  return path;
}

/** Checks that the member has all the paths and forms a quorum with just one other member. */
async function expectVotingMember(
  member: Member,
  { paths, cluster = ensemble }: { paths: readonly string[]; cluster?: Ensemble },
): Promise<void> {
  const local = cluster.client([member]);
  await withRetries(local, () => local.sync());
  for (const path of paths) expect(await local.exists(path), path).toBeDefined();
  const [partner, third] = cluster.members.filter((other) => other !== member);
  await assertDefined(third, "a third member").kill("SIGKILL");
  // If that member was the leader, a slow election closes the connections of the others.
  await withRetries(local, () => local.sync());
  await assertDefined(partner, "a second member").untilServing();
  const pathWrittenByTwo = await write(
    cluster.client([assertDefined(partner, "a second member")]),
    1,
  );
  await withRetries(local, () => local.sync());
  expect(await local.exists(pathWrittenByTwo)).toBeDefined();
}

test("M1: a replaced store cannot outvote a write that only its successor has", async () => {
  const {
    leader,
    followers: [replaced, other],
  } = await ensemble.roles();
  const lagging = assertDefined(other, "a second follower");
  const { storeDir } = replaced;
  await replaced.kill("SIGKILL");
  await rename(storeDir, `${storeDir}.old`);
  replaced.start();
  await replaced.untilServing();
  await lagging.kill("SIGKILL");
  const path = await write(ensemble.client([leader]), 1);
  await ensemble.closeClients();
  await Promise.all([leader, replaced].map((member) => member.kill("SIGKILL")));

  await rename(storeDir, `${storeDir}.new`);
  await rename(`${storeDir}.old`, storeDir);
  for (const member of [lagging, replaced]) member.start();
  await expect(replaced.untilServing()).rejects.toThrow();
  expect(await replaced.daemon.waitForExit()).toMatchObject({
    code: 1,
    stderr: expect.stringContaining("kelp monitor rejoin"),
  });

  await rm(storeDir, { recursive: true });
  await rename(`${storeDir}.new`, storeDir);
  replaced.start();
  await lagging.untilServing();
  const client = ensemble.client([lagging]);
  await withRetries(client, () => client.sync());
  expect(await client.exists(path)).toBeDefined();
});

describe("a member with a corrupt store", () => {
  test.each([".log", ".ldb"] as const)(
    "refuses a flipped byte in a %s file, and `kelp monitor rejoin` brings it back",
    async (extension) => {
      const client = ensemble.client();
      const paths = [await write(client, 60)];
      const [corrupted] = (await ensemble.roles()).followers;
      // A restart compacts the LevelDB log into a table and starts a new log.
      await corrupted.kill("SIGKILL");
      corrupted.start();
      await corrupted.untilServing();
      paths.push(await write(client, 60));
      await corrupted.kill("SIGKILL");
      const { path, size } = await largestFile(corrupted.storeDir, extension);
      await flipBit(path, Math.floor(size / 2));

      const stderr = await expectStartFailure(corrupted);
      expect(stderr).toMatch(/kelp monitor rejoin.*STORE_CORRUPT/s);
      paths.push(await write(client, 10));

      const rejoined = await corrupted.rejoin();
      expect(rejoined).toMatchObject({ code: 0, stderr: "" });
      expect(rejoined.stdout).toContain(`${corrupted.storeDir}.set-aside-`);
      corrupted.start();
      await corrupted.untilServing();
      expect(corrupted.daemon.stderr).toContain("the store is empty but the ensemble exists");
      await expectVotingMember(corrupted, { paths });
    },
  );

  test("is not set aside while it is running", async () => {
    const { code, stderr } = await ensemble.member(1).rejoin();
    expect(code).toBe(1);
    expect(stderr).toContain("STORE_LOCKED");
    await write(ensemble.client([ensemble.member(1)]), 1);
  });
});

describe("a member that was down for a long time", () => {
  test("receives a snapshot when the log has been trimmed", async () => {
    const client = ensemble.client();
    const paths = [await write(client, 5)];
    const [late] = (await ensemble.roles()).followers;
    await late.kill("SIGTERM");
    // More than the members' log retention.
    paths.push(await writeMegabytes(client, 24), await write(client, 5));
    late.start();
    await late.untilServing();
    await late.untilLogged(/installed snapshot at slot \d+/);
    await expectVotingMember(late, { paths });
  });
});

describe("a member with the wrong data directory", () => {
  test("refuses another ensemble's store, and `kelp monitor rejoin` fixes it", async () => {
    const member = ensemble.member(3);
    await member.kill("SIGTERM");
    await rm(member.storeDir, { recursive: true });
    const otherEnsemble = await Ensemble.create({ size: 3 });
    try {
      const foreign = otherEnsemble.member(3);
      await otherEnsemble.start();
      await otherEnsemble.client().create("/from-elsewhere");
      await foreign.kill("SIGTERM");
      await cp(foreign.storeDir, member.storeDir, { recursive: true });
    } finally {
      await otherEnsemble.close();
    }
    const stderr = await expectStartFailure(member);
    expect(stderr).toMatch(/members 1, 2\b.*dataDir.*CONFIG_INVALID/s);
    const pathWrittenMeanwhile = await write(ensemble.client([ensemble.member(1)]), 1);
    expect(await member.rejoin()).toMatchObject({ code: 0 });
    member.start();
    await member.untilServing();
    const client = ensemble.client([member]);
    await client.sync();
    expect(await client.exists("/from-elsewhere")).toBeUndefined();
    expect(await client.exists(pathWrittenMeanwhile)).toBeDefined();
  });

  test("refuses a copy of another member's store", async () => {
    const [first, third] = [ensemble.member(1), ensemble.member(3)];
    await first.kill("SIGTERM");
    await third.kill("SIGTERM");
    await rm(third.storeDir, { recursive: true });
    await cp(first.storeDir, third.storeDir, { recursive: true });
    const stderr = await expectStartFailure(third);
    expect(stderr).toMatch(/mon\.1\b.*mon\.3\b.*myid.*CONFIG_INVALID/s);
    expect(await third.rejoin()).toMatchObject({ code: 0 });
  });
});

describe("the peer port", () => {
  test("rejects a member with the wrong key until the key is corrected", async () => {
    const local = await Ensemble.create({ size: 3 });
    onTestFinished(() => local.close());
    const keys = { right: join(local.directory, "right"), wrong: join(local.directory, "wrong") };
    for (const path of Object.values(keys)) {
      await writeFile(path, `${randomBytes(32).toString("hex")}\n`, { mode: 0o600 });
    }
    for (const member of local.members) await member.addLine(`kelp.clusterKeyFile=${keys.right}`);
    await local.start();
    const last = local.member(3);
    expect(last.daemon.stderr).not.toContain("peers are identified only by their addresses");
    await last.kill("SIGTERM");
    await last.addLine(`kelp.clusterKeyFile=${keys.wrong}`);
    last.start();
    await last.untilLogged("not serving clients: no leader");
    await local.member(1).untilLogged("refused a connection");
    await local.client([local.member(1)]).create("/meanwhile");
    await last.kill("SIGTERM");
    await last.addLine(`kelp.clusterKeyFile=${keys.right}`);
    last.start();
    await last.untilServing();
  });

  test("rejects unknown addresses and foreign protocols", async () => {
    const member = ensemble.member(1);
    expect(member.daemon.stderr).toContain("peers are identified only by their addresses");
    await sendRaw(member.peerPort, { from: "127.0.0.2", text: "KLP1" });
    await member.untilLogged("rejected a peer connection from an address that is not a member's");
    await sendRaw(member.peerPort, {
      from: "127.0.0.1",
      text: "GET / HTTP/1.0\r\n\r\n".padEnd(2_000),
    });
    await member.untilLogged(/"refused a connection"/);
    await write(ensemble.client([member]), 1);
  });
});

describe.skipIf(!canMountTmpfs())("a member whose disk is full (needs root)", () => {
  test("exits with an explanation while the others continue, and recovers once there is space", async () => {
    const disk = SmallDisk.mount(64 * MEGABYTE);
    onTestFinished(() => disk.unmount());
    const local = await Ensemble.create({ size: 3, dataDirs: new Map([[3, disk.directory]]) });
    onTestFinished(() => local.close());
    await local.start();
    const full = local.member(3);
    const client = local.client([local.member(1), local.member(2)]);
    const paths = [await write(client, 20)];
    disk.fill();
    const [exit] = await Promise.all([full.daemon.waitForExit(), writeMegabytes(client, 8)]);
    expect(exit.code).toBe(1);
    expect(exit.stderr).toMatch(/kelp: .*write.*STORE_FULL/);
    paths.push(await write(client, 20));

    expect(await expectStartFailure(full)).toContain("STORE_FULL");

    disk.free();
    full.start();
    await full.untilServing();
    await expectVotingMember(full, { paths, cluster: local });
  });
});

/** Resolves when the server has closed the connection. */
async function sendRaw(
  port: number,
  { from, text }: { from: string; text: string },
): Promise<void> {
  const socket = connect({ port, host: "127.0.0.1", localAddress: from });
  socket.on("error", () => {}); // The server may reject with a reset.
  socket.resume();
  const closed = new Promise((resolve) => socket.once("close", resolve));
  socket.write(text);
  await closed;
}
