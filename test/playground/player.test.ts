import { randomBytes } from "node:crypto";
import { expect, test } from "vitest";
import type { Frame } from "../../playground/cluster/player.ts";
import { formatRun, parseRun } from "../../playground/cluster/run.ts";
import { openPlayer } from "./play.ts";

const listRoles = ({ hosts }: Frame) =>
  hosts.flatMap(({ monitors }) => monitors.map(({ role }) => role));
const isHealthy = ({ isStale, topics }: Frame) =>
  !isStale && topics.status?.health.status === "HEALTH_OK";

test.each([
  ["a disk dies", 0, { count: 7, up: 6, in: 6 }],
  ["a disk is added", 1, { count: 8, up: 8, in: 8 }],
  ["a monitor dies", 2, { count: 7, up: 7, in: 7 }],
  ["two disks die", 3, { count: 7, up: 5, in: 5 }],
])("verifies all data after %s", async (_, index, osds) => {
  const { playUntil, errors } = await openPlayer(`do=0.scene.${index}`);
  const { scene, load, topics, epochs } = await playUntil((frame) => frame.scene?.result);
  expect(scene?.result?.isVerified).toBe(true);
  expect(scene?.result?.sentences.join()).not.toMatch(/NaN|undefined|\b0 B/);
  expect(load).toMatchObject({ failed: 0, wrong: 0 });
  expect(epochs.some(({ peeringSince }) => peeringSince)).toBe(true);
  expect(topics.status).toMatchObject({ osds, degraded: 0, misplaced: 0 });
  expect(errors).toEqual([]);
});

test("returns a file without one of its OSDs, and replays the run without the file", async () => {
  const { player, playUntil, fetched } = await openPlayer("seed=7");
  const upload = { name: "secret.jpg", data: new Uint8Array(randomBytes(2_500_000)) };
  await playUntil(({ tick }) => tick === 3);
  player.act({ type: "store-coded", argument: upload.data.length }, upload);
  const { files } = await playUntil((frame) => frame.files[2]?.state === "stored");
  player.act({ type: "kill-osd", argument: files[2]?.pieces[0]?.acting[0] ?? -1 });
  player.act({ type: "fetch", argument: 2 });
  const { actions, digest } = await playUntil(({ tick }) => tick === 80);
  expect(fetched.map(({ data }) => Buffer.compare(data, upload.data))).toEqual([0]);

  const link = formatRun({ ...parseRun(new URLSearchParams("seed=7")), actions });
  const replay = await openPlayer(`${new URLSearchParams(link)}`);
  const replayed = await replay.playUntil(({ tick }) => tick === 80);
  expect(replayed.digest).toEqual(digest);
  expect(replayed.files[2]?.state).toBe("verified");
  expect(replay.fetched).toEqual([]);
  const other = await openPlayer("seed=7");
  expect((await other.playUntil(({ tick }) => tick === 80)).digest).not.toEqual(digest);
});

test.each([
  ["cut-host", "reconnect-host"],
  ["kill-host", "start-host"],
] as const)("shows that it is stale after %s on two monitors, and heals", async (fault, repair) => {
  const { player, playUntil, errors } = await openPlayer(`do=0.${fault}.0_0.${fault}.1`);
  await playUntil((frame) => frame.isStale && listRoles(frame)[2] === "no quorum");
  for (const argument of [0, 1]) player.act({ type: repair, argument });
  const { requests } = (await playUntil(isHealthy)).load;
  const { load } = await playUntil((frame) => frame.load.requests > requests + 10);
  expect(load.wrong).toBe(0);
  expect(errors).toEqual([]);
});

test.each(["4x4TB", "2x4TB_2x4TB", "1TB_1TB_4x20TB"])("starts on the hosts %s", async (hosts) => {
  const { playUntil } = await openPlayer(`hosts=${hosts}&layout=replicas`);
  const { load } = await playUntil((frame) => frame.load.requests > 4);
  expect(load).toMatchObject({ failed: 0, wrong: 0 });
});

test("counts the requests that fail while too many OSDs are dead", async () => {
  const { playUntil } = await openPlayer("hosts=4TB&layout=replicas&do=0.kill-osd.0_0.fetch.0");
  const { load } = await playUntil(
    (frame) => frame.load.failed && frame.files[0]?.state === "unreadable",
  );
  expect(load.wrong).toBe(0);
});

test("ends a scene without a result if the user interferes", async () => {
  const { playUntil, errors } = await openPlayer("do=0.scene.0_8.start-osd.3");
  expect((await playUntil(() => errors.length > 0)).scene).toBeUndefined();
});

test("counts a file that is stored during a scene as part of the data", async () => {
  const { playUntil } = await openPlayer("do=0.scene.1_1.store-replicated.8000000");
  const { scene } = await playUntil((frame) => frame.scene?.result);
  const percentMoved = Number(/(\d+)%/.exec(`${scene?.result?.sentences}`)?.[1]);
  expect(percentMoved).toBeLessThan(25);
});

test("bounds the copies of files that a link can ask for", async () => {
  const actions = `${"0.store-replicated.8388608_".repeat(5)}${"0.fetch.0_".repeat(4)}0.fetch.0`;
  const { playUntil, errors } = await openPlayer(`hosts=4TB&layout=replicas&do=${actions}`);
  expect((await playUntil(({ tick }) => tick === 1)).files).toHaveLength(3);
  expect(errors).toHaveLength(3 + 4);
});

test("follows a write through the syncs of all its OSDs", async () => {
  const { playUntil } = await openPlayer("do=0.follow.1");
  const { writeTrace } = await playUntil(
    (frame) => frame.writeTrace?.steps.at(-1)?.label === "done",
  );
  const { osds = [], steps = [] } = writeTrace ?? {};
  const [primary, ...others] = osds.map((osd) => `osd.${osd}`);
  const select = (osd: string | undefined) =>
    steps.filter(({ from, to }) => from === osd || to === osd).map(({ label }) => label);
  expect(others.map(select)).toEqual(new Array(4).fill(["replicate", "sync", "acknowledge"]));
  expect(select("client")).toEqual(["write", "done"]);
  expect(select(primary)).toContain("sync");
});

test("repairs a corrupt replica, and reports actions that are impossible", async () => {
  const impossible = "0.kill-osd.20_0.kill-host.7_0.cut-host.7_0.fetch.9_0.store-coded.5";
  const { playUntil, notices, errors } = await openPlayer(
    `layout=replicas&do=${impossible}_0.corrupt-osd.3`,
  );
  await playUntil(() => notices.length > 0);
  expect(notices).toEqual([expect.stringContaining("repaired it")]);
  expect(errors).toHaveLength(5);
  expect((await playUntil(isHealthy)).load.wrong).toBe(0);
});
