import { beforeEach, expect, test } from "vitest";
import { utf8 } from "../../../cluster/base/bytes.ts";
import { surveyBuilds } from "../../../cluster/coordination/build-survey.ts";
import { BUILDS_PATH, PATHS } from "../../../cluster/coordination/paths.ts";
import { registeredDaemon } from "../../../cluster/coordination/registration.ts";
import { advertiseBuild } from "../../../cluster/map/build.ts";
import { REAL_MACHINE } from "../../../cluster/runtime/real-machine.ts";
import { encode } from "../../../cluster/wire/codec.ts";
import { KelpCluster } from "../../cli/kelp-cluster.ts";
import { freePorts } from "../../harness/free-ports.ts";
import { serveSrvr } from "../../harness/srvr-server.ts";

const kelp = KelpCluster.use(beforeEach, { withController: false });

const NEW = `3.8.0-kelp-0.1.0, built on Node v20.0.0 as ${advertiseBuild()}`;
const OLD = "3.8.0-kelp-0.1.0, built on Node v20.0.0";
const APACHE = "3.8.0-1--1, built on 2022-03-27 00:00 UTC";

/** Surveys a cluster whose servers have these banners. A server without one is down. */
async function survey(...banners: (string | undefined)[]) {
  const addresses = banners.map(async (banner) =>
    banner === undefined
      ? `127.0.0.1:${await freePorts(1)}`
      : serveSrvr(`Zookeeper version: ${banner}\n`),
  );
  const coordinator = (await Promise.all(addresses)).join(",");
  const { client, keyring } = kelp;
  const daemons = await surveyBuilds({ client, keyring, coordinator }, REAL_MACHINE);
  return daemons.map(({ kind, version }) => [kind, version]);
}

test("a monitor that is down has an unknown build", async () => {
  expect(await survey(NEW, OLD, undefined)).toEqual([
    ["monitor", advertiseBuild()],
    ["monitor", "0.1.0"],
    ["monitor", undefined],
  ]);
});

test("Apache ZooKeeper's servers are not Kelp daemons, even if they are down", async () => {
  expect(await survey(APACHE, undefined)).toEqual([]);
});

test("a controller is not credited with the build of another session", async () => {
  await kelp.client.create(`${PATHS.controller}/a-0000000001`, utf8(""), { mode: "EPHEMERAL" });
  await kelp.client.create(BUILDS_PATH);
  await kelp.client.create(`${BUILDS_PATH}/a`, utf8(advertiseBuild()));
  expect(await survey(APACHE)).toEqual([["controller", ""]]);
});

test("a malformed registration has an unknown build, and a hostile one is made printable", async () => {
  const version = "\u001b".repeat(1_000);
  const hostile = encode(registeredDaemon, { address: "", nonce: 1, host: "", uuid: "a", version });
  await kelp.client.create(`${PATHS.gateway}/a`, Uint8Array.of(99));
  await kelp.client.create(`${PATHS.gateway}/b`, hostile);
  expect(await survey(APACHE)).toEqual([
    ["gateway", undefined],
    ["gateway", "?".repeat(255)],
  ]);
});
