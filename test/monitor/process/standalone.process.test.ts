/** A standalone monitor process on a real disk. */

import { randomBytes } from "node:crypto";
import { once } from "node:events";
import { rm, truncate, writeFile } from "node:fs/promises";
import { connect } from "node:net";
import { join } from "node:path";
import { afterEach, describe, expect, onTestFinished, test } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { Ensemble, type Member, servingDeadlineMs } from "../../harness/cluster/ensemble.ts";
import { serverMode } from "../../harness/cluster/four-letter-word.ts";
import { flipBit, largestFile } from "../../harness/corrupt-file.ts";
import { expectStartFailure } from "./start-failure.ts";

let ensemble: Ensemble;
afterEach(() => ensemble.close());

async function createStandalone(): Promise<Member> {
  ensemble = await Ensemble.create({ size: 1 });
  return ensemble.member(1);
}

/** Runs and kills the monitor twice, so that its store has both a LevelDB table and a log. */
async function withTableAndLog(): Promise<Member> {
  const member = await createStandalone();
  for (const run of [0, 1]) {
    await ensemble.start();
    const client = ensemble.client();
    const writes = Array.from({ length: 120 }, (_, index) =>
      client.create(`/n-${run}-${index}`, utf8("data".padEnd(100, "."))),
    );
    await Promise.all(writes);
    await client.create(`/last-${run}`, utf8("data"));
    await client.close();
    await member.kill("SIGKILL");
  }
  return member;
}

describe("a standalone monitor", () => {
  test("needs no more than a data directory and a client port", async () => {
    const member = await createStandalone();
    await rm(join(member.dataDir, "myid"));
    const deadlineMs = await servingDeadlineMs();
    member.start();
    expect(await member.daemon.waitForLine(/listening on/)).toBe(
      `mon.0: listening on ${member.address}`,
    );
    expect(await member.untilServing(deadlineMs)).toBe("standalone");
    await member.untilLogged(/starting mon\.0 \(standalone\)/);
    await member.untilLogged("serving clients");
  });

  test("reports that it is listening only once it serves", async () => {
    const member = await createStandalone();
    for (const _ of ["new store", "existing store"]) {
      member.start();
      const { daemon } = member;
      const isListening = () => daemon.stdout.includes("listening on");
      await daemon.until("the monitor is listening", isListening, { intervalMs: 1 });
      expect(await serverMode(member.port)).toBe("standalone");
      await member.kill();
    }
  });

  test.each(["SIGTERM", "SIGKILL"] as const)(
    "keeps its data and sessions through %s",
    async (signal) => {
      const member = await createStandalone();
      await ensemble.start();
      const client = ensemble.client();
      await client.create("/kept", utf8("data"));
      await client.create("/ephemeral", utf8(""), { mode: "EPHEMERAL" });
      const session = client.sessionId;
      await member.kill(signal);
      const exit = await member.daemon.waitForExit();
      expect(exit).toMatchObject(signal === "SIGTERM" ? { code: 0 } : { signal });
      const deadlineMs = await servingDeadlineMs();
      member.start();
      await member.untilServing(deadlineMs);
      await client.sync();
      const { data } = await client.getData("/kept");
      expect(Buffer.from(data).toString()).toBe("data");
      expect(await client.getEphemerals()).toEqual(["/ephemeral"]);
      expect(client.sessionId).toBe(session);
    },
  );

  test("refuses a directory in use, without disturbing its owner", async () => {
    const member = await createStandalone();
    await ensemble.start();
    await ensemble.client().create("/before");
    const second = await Ensemble.create({ size: 1, dataDirs: new Map([[1, member.dataDir]]) });
    onTestFinished(() => second.close());
    const stderr = await expectStartFailure(second.member(1));
    expect(stderr).toContain(member.storeDir);
    expect(stderr).toContain("STORE_LOCKED");
    expect(member.configFile).not.toBe(second.member(1).configFile);
    await ensemble.client().create("/after");
  });

  test("refuses a client port that another process uses", async () => {
    const member = await createStandalone();
    await ensemble.start();
    const second = await Ensemble.create({ size: 1 });
    onTestFinished(() => second.close());
    await writeFile(
      second.member(1).configFile,
      `dataDir=${second.member(1).dataDir}\nclientPort=${member.port}\nclientPortAddress=127.0.0.1\n`,
    );
    const stderr = await expectStartFailure(second.member(1));
    expect(stderr).toContain("CANNOT_LISTEN");
    expect(stderr).toContain(member.address);
    expect(stderr).toContain("EADDRINUSE");
  });
});

test("a standalone monitor reserves file descriptors for its store", async () => {
  const member = await createStandalone();
  await member.addLine("maxClientCnxns=0");
  member.start({ maxOpenFiles: 200 });
  await member.untilServing();
  await member.untilLogged(/\b100\b.*\b20000\b.*ulimit -n/);
  const client = ensemble.client();
  await client.create("/filled");
  const sockets = Array.from({ length: 200 }, () => connect(member.port, "127.0.0.1"));
  try {
    await Promise.all(
      sockets.map(async (socket) => {
        socket.on("error", () => {}); // Connections over the limit are reset.
        await once(socket, "connect");
      }),
    );
    // Enough data to create new LevelDB logs and tables.
    for (let index = 0; index < 16; index++) {
      await client.setData("/filled", randomBytes(1_000_000));
    }
    expect(await client.exists("/filled")).toMatchObject({ version: 16 });
  } finally {
    for (const socket of sockets) socket.destroy();
  }
});

describe("corruption in a standalone monitor's store", () => {
  test("a torn tail is recovered automatically", async () => {
    const member = await withTableAndLog();
    const { path, size } = await largestFile(member.storeDir, ".log");
    await truncate(path, size - 5);
    const deadlineMs = await servingDeadlineMs();
    member.start();
    await member.untilServing(deadlineMs);
    const client = ensemble.client();
    // Only the torn record, which closed the session, may be lost.
    expect((await client.getChildren("/")).children).toEqual(
      expect.arrayContaining(["n-0-0", "n-0-119", "last-0", "n-1-0", "n-1-119", "last-1"]),
    );
    await client.create("/healed");
  });

  test("a missing store is not created again", async () => {
    const member = await withTableAndLog();
    await rm(member.storeDir, { recursive: true });
    member.start();
    const { code, stderr } = await member.daemon.waitForExit();
    expect(code).toBe(1);
    expect(stderr).toContain("STORE_CORRUPT");
  });

  test.each([".log", ".ldb"] as const)(
    "a flipped byte in a %s file is fatal and suggests a remedy",
    async (extension) => {
      const member = await withTableAndLog();
      const { path, size } = await largestFile(member.storeDir, extension);
      await flipBit(path, Math.floor(size / 2));
      member.start();
      const { code, stdout, stderr } = await member.daemon.waitForExit();
      expect({ code, stdout }).toEqual({ code: 1, stdout: "" });
      expect(stderr).toContain(member.storeDir);
      expect(stderr).toMatch(/kelp monitor rejoin.*STORE_CORRUPT/s);
      expect(stderr).not.toMatch(/^ {4}at /m);
      const rejoined = await member.rejoin();
      expect(rejoined.code).toBe(1);
      expect(rejoined.stderr).toMatch(/mon\.1\b.*backup/s);
    },
  );
});

describe("an invalid configuration", () => {
  test.each([
    ["a value", "tickTime=2s", '4:10: tickTime is "2s", expected a number'],
    ["a misspelt kelp.* setting", "kelp.htpPort=80", "did you mean kelp.httpPort?"],
    ["a server line", "server.1=here", "4:10: server.1"],
  ])("%s is rejected with line and column", async (_, line, message) => {
    const member = await createStandalone();
    await member.writeConfig([line]);
    member.start();
    const { code, stdout, stderr } = await member.daemon.waitForExit();
    expect({ code, stdout }).toEqual({ code: 1, stdout: "" });
    expect(stderr).toContain(`${member.configFile}:4:`);
    expect(stderr).toContain(message);
  });

  test("an unreadable file is rejected with the reason", async () => {
    const member = await createStandalone();
    await rm(member.configFile);
    const stderr = await expectStartFailure(member);
    expect(stderr).toContain("cannot read the configuration: ENOENT");
    expect(stderr).toContain(member.configFile);
  });
});
