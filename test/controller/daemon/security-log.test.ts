/** Invariant A20. */
import { beforeEach, expect, test, vi } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { peerName } from "../../../cluster/base/ids.ts";
import { readClusterLog } from "../../../cluster/coordination/cluster-log.ts";
import { SECURITY_LOG_PATH } from "../../../cluster/coordination/paths.ts";
import { readChildNodes } from "../../../cluster/coordination/read-many.ts";
import {
  DAYS_KEPT,
  MAX_PAGE_BYTES,
  readSecurityLog,
  SecurityLogWriter,
} from "../../../cluster/coordination/security-log.ts";
import { ControllerFixture } from "./controller-fixture.ts";

const DAY_MS = 86_400_000;

let fixture: ControllerFixture;
beforeEach(async () => {
  fixture = await ControllerFixture.open();
});

async function readTexts(): Promise<string[]> {
  return (await fixture.until(readSecurityLog(fixture.connect()))).map(({ text }) => text);
}

function reporter(name: `${"client" | "gateway"}.${string}`) {
  const client = fixture.createClient(peerName(name));
  return (author: string, text: string) =>
    fixture.until(client.request({ type: "audit", author, text }));
}

async function openWriter() {
  const { term, client } = await fixture.controller();
  const writer = new SecurityLogWriter(term, "user", fixture.log);
  return {
    client,
    append: (author: string, text: string) => fixture.until(writer.append(author, text)),
  };
}

test("a flood from changing addresses is counted, and displaces nothing", async () => {
  await fixture.leader();
  const info = vi.spyOn(fixture.log, "info");
  const report = reporter("client.api");
  await report("root@h", "before");
  for (let index = 0; index < 1_100; index++) await report(`user root@::${index}`, "flood");
  await report("user ann@h", "after");
  await report("root@h", "after");
  const others = ["before, by root@h", "after, by user ann@h", "after, by root@h"];
  const texts = await readTexts();
  expect(texts).toEqual(expect.arrayContaining(others));
  expect(info.mock.calls.map(([text]) => text)).toEqual(expect.arrayContaining(others));
  const keptCount = texts.filter((text) => text.startsWith("flood")).length;
  expect(keptCount).toBeLessThan(400);
  expect(texts).toContainEqual(expect.stringContaining(` ${1_100 - keptCount}, by user root`));
  const routine = await fixture.until(readClusterLog(fixture.connect(), 1_000));
  expect(routine.map(({ text }) => text)).toContain(others[0]);
});

test("a truncated name does not use the budget of the name before its @", async () => {
  await fixture.leader();
  const report = reporter("client.api");
  for (let index = 0; index < 50; index++)
    await report(`user ann@${"x".repeat(124)}@10.0.0.1`, "x".repeat(360));
  await report("user ann@h", "real");
  expect(await readTexts()).toContain("real, by user ann@h");
});

test("a gateway cannot use the budget or the name of an administrator", async () => {
  await fixture.leader();
  const forge = reporter("gateway.1");
  for (let index = 0; index < 200; index++) await forge("root@h", "x".repeat(360));
  await reporter("client.cli")("root@h", "real");
  expect((await readTexts()).filter((text) => text.endsWith("root@h"))).toEqual([
    "real, by root@h",
  ]);
});

test("records a command once, and keeps it through a failover", async () => {
  const first = await fixture.leader();
  await fixture.run(peerName("mon.2"));
  const operator = fixture.createClient();
  for (const requestId of ["a", "a", "b"]) {
    const command = { type: "flagSet", flags: ["noout"] } as const;
    await fixture.until(operator.request({ type: "command", requestId, author: "ops", command }));
  }
  const report = reporter("client.cli");
  await report("ops", "first");
  await fixture.until(first.controller.close());
  await report("ops", "second");
  expect(await readTexts()).toEqual(["set noout, by ops", "first, by ops", "second, by ops"]);
});

test("many principals cannot outgrow a page, and their count is saved later", async () => {
  const { append, client } = await openWriter();
  for (let index = 0; index < 100; index++) await append(`user ${index}`, "x".repeat(8_192));
  await fixture.until(new Promise<void>((resolve) => fixture.clock.after(31_000, resolve)));
  const [page] = (await fixture.until(readChildNodes(client, SECURITY_LOG_PATH))).values();
  expect(page?.byteLength).toBeLessThan(MAX_PAGE_BYTES + 8_192);
  const texts = await readTexts();
  expect(texts.at(-1)).toContain(` ${101 - texts.length}, `);
});

test("expires one day at a time, even if the clock jumps", async () => {
  const { append } = await openWriter();
  const days = [...Array(DAYS_KEPT + 1).keys(), 10_000];
  const wallMs = vi.spyOn(fixture.clock, "wallMs");
  for (const day of days) {
    wallMs.mockReturnValue(day * DAY_MS);
    await append("ann", `${day}`);
  }
  expect(await readTexts()).toEqual(days.slice(1).map(String));
});

test("only the owner has access, and a damaged page is reported", async () => {
  const { append, client } = await openWriter();
  await append("ann", "event");
  const { children } = await fixture.until(client.getChildren(SECURITY_LOG_PATH));
  const page = `${SECURITY_LOG_PATH}/${children[0]}`;
  for (const path of [SECURITY_LOG_PATH, page]) {
    const { acl } = await fixture.until(client.getAcl(path));
    expect(acl.map(({ id }) => id.id.split(":")[0])).toEqual(["kelp"]);
  }
  await fixture.until(client.setData(page, utf8("damaged")));
  expect(await fixture.until(readSecurityLog(client))).toMatchObject([{ level: "warn" }]);
});
