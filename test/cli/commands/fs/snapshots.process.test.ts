/** File system snapshots in the CLI and the admin API. The tests run in order. */
import { randomBytes } from "node:crypto";
import { expect, onTestFinished, test } from "vitest";
import { apiKeyOf, basicHeader, CookieClient, createUser } from "../../../admin/api/api-client.ts";
import { NfsClient } from "../../../fs/nfs/nfs-client.ts";
import { useLocalCluster } from "../../../harness/cluster/local-cluster.ts";
import { runInProcess } from "../../kelp-command.ts";

const cluster = useLocalCluster("--monitors", "1", "--osds", "1", "--no-nbd");
const kelp = (line: string) => runInProcess([...line.split(" "), "--dir", cluster.info.dir]);
const json = async (line: string) => JSON.parse((await kelp(`${line} --json`)).out);
const DATA = randomBytes(3 << 19).toString("hex");
const PATH = String.raw`/dir/\x1b[2J.html`;
const SNAPSHOT = "/v1/file-systems/home/snapshots/monday";
const CONTENT = `${SNAPSHOT}/content?path=${encodeURIComponent(PATH)}`;

const get = (user: string, path: string) =>
  fetch(new URL(path, cluster.info.dashboard), { headers: basicHeader(apiKeyOf(user)) });

test("a removed file can be listed, read, compared and cloned", async () => {
  await kelp("fs create home");
  expect(await json("fs ls home")).toEqual([]);
  const client = await NfsClient.mount(cluster.info.nfs ?? "", "/home");
  onTestFinished(() => client.close());
  const directory = await client.mkdir(client.root, "dir");
  const file = await client.create(directory, "\x1b[2J.html");
  for (let offset = 0; offset < DATA.length; offset += 1 << 19)
    await client.write(file, offset, Buffer.from(DATA.slice(offset, offset + (1 << 19))));
  await Promise.all(Array.from({ length: 500 }, (_, n) => client.create(client.root, `${n}`)));
  expect(await json("fs snapshot home@monday")).toMatchObject({ bytes: DATA.length });
  await client.remove(directory, "\x1b[2J.html");
  await kelp("fs snapshot home@tuesday");

  expect((await json("fs info home")).usage).toMatchObject({
    bytes: 0,
    snapshotBytes: DATA.length,
  });
  expect(await json("fs ls home@monday")).toHaveLength(501);
  expect((await kelp("fs ls home@monday/dir")).out).toContain(String.raw`\x1b[2J.html`);
  expect((await kelp("fs diff home@monday tuesday")).out).toContain(`removed   ${PATH}\n`);
  await kelp("fs clone home@monday copy");
  await expect
    .poll(() => json("fs info copy"), { timeout: 60_000 })
    .toMatchObject({ state: "active" });
  await kelp("fs snapshot copy@a");
  expect((await kelp(`fs cat copy@a${PATH}`)).out === DATA).toBe(true);
});

test("bad input changes nothing", async () => {
  for (const [line, exitCode] of [
    ["snapshot home", 2],
    ["snapshot home@a/b", 2],
    ["snapshot home@monday", 3],
    ["rm home@ --yes", 2],
    ["rm home@monday/dir --yes", 2],
    ["rm home@monday", 3],
    ["rm home@absent --yes", 3],
    ["cat home@monday/dir", 3],
    ["cat home@monday/0/a", 3],
    ["cat home@monday/\\x00", 2],
    ["diff home@tuesday monday", 2],
    ["clone home@monday copy", 3],
  ] as const)
    expect(await kelp(`fs ${line}`), line).toMatchObject({ exitCode });
  expect(await json("fs rm home@tuesday --yes")).toMatchObject({ removed: true });
  expect(await json("fs ls home")).toMatchObject([{ name: "monday" }]);
});

test("without a server, snapshots cannot change, and only admins can read their files", async () => {
  await kelp("fs set home --group other");
  expect(await kelp("fs snapshot home@friday")).toMatchObject({ exitCode: 3 });
  await createUser(cluster, "root", "--admin");
  await createUser(cluster, "support", "--role", "read-only");
  for (const path of [CONTENT, `${SNAPSHOT}/files?path=`])
    expect((await get("support", path)).status).toBe(403);
  const response = await get("root", CONTENT);
  expect((await response.text()) === DATA).toBe(true);
  expect(Object.fromEntries(response.headers)).toMatchObject({
    "content-type": "application/octet-stream",
    "content-disposition": "attachment",
    "content-security-policy": expect.stringContaining("sandbox"),
    "x-content-type-options": "nosniff",
  });
  await expect.poll(async () => (await kelp("log --security")).out).toMatch(/home@monday, by root/);
});

test("a ticket works only for its file, and with its session's cookie", async () => {
  const [own, other] = [
    new CookieClient(cluster.info.dashboard),
    new CookieClient(cluster.info.dashboard),
  ];
  for (const each of [own, other]) await each.signIn(apiKeyOf("root"));
  const { ticket } = (await own.send("POST", `${SNAPSHOT}/tickets`, { path: PATH })).json;
  own.secret = undefined;
  for (const [browser, url, status] of [
    [own, `${CONTENT}&ticket=${ticket}`, 200],
    [other, `${CONTENT}&ticket=${ticket}`, 403],
    [own, `${SNAPSHOT}/content?path=/0&ticket=${ticket}`, 403],
    [own, CONTENT, 403],
  ] as const)
    expect((await browser.send("GET", url)).status).toBe(status);
});

test("lost data fails a download, and removing the file system frees its snapshots", async () => {
  const { id } = await json("fs info home");
  const listObjects = async () => (await kelp("object ls filesystems")).out.split(/\s/);
  const object = (await listObjects()).findLast((name) => name.startsWith(`${id}.data`));
  await kelp(`object rm filesystems ${object}`);
  await expect(get("root", CONTENT).then((response) => response.text())).rejects.toThrow();
  expect((await kelp(`fs cat home@monday${PATH}`)).exitCode).not.toBe(0);
  await kelp("fs rm home --yes");
  expect((await listObjects()).join()).not.toContain(id);
});
